"""Finds the version that stands for a date whose writer was skipped.

A skipped writer takes no turn, so in a backfill it can end before the dates ahead of it have
written, or after those behind it have. Neither should change what its readers get.
"""

from __future__ import annotations

from grampus.ledger.runs.dataset_flow.inputs import Input
from grampus.ledger.runs.dataset_flow.writes import IS_DATED
from grampus.storage.sqlite import Database

#: How many writes of earlier dates are looked at. Beyond them, the reader gets a warning.
_MAX_WRITES = 1_000
_OF_WORKFLOW = "FROM dataset_write w WHERE w.name = ?1 AND w.workflow = ?2"
_FIRST_OF_LATER_DATES = f"""
SELECT min(version) {_OF_WORKFLOW} AND NOT is_undone AND {IS_DATED} AND version > coalesce((
    SELECT version {_OF_WORKFLOW} AND NOT is_undone AND tick <= ?3 AND {IS_DATED}
    ORDER BY version DESC LIMIT 1
), 0)
"""
_LAST_TICK = f"SELECT tick {_OF_WORKFLOW} AND version <= ?3 ORDER BY version DESC LIMIT 1"
_SINCE = f"""
SELECT version, tick, {IS_DATED} {_OF_WORKFLOW} AND version > ?3 ORDER BY 1 LIMIT {_MAX_WRITES}
"""


def before_later_dates(db: Database, name: str, workflow: str, tick: int) -> int | None:
    """If the last dates that a workflow wrote were later ones, returns the version before them."""
    first: int | None = db.value(_FIRST_OF_LATER_DATES, (name, workflow, tick))
    return None if first is None else first - 1


def after_earlier_dates(db: Database, skipped: Input) -> int:
    """Returns a skipped writer's base, moved past the earlier dates that came next and in order."""
    base = skipped.key.version
    values = skipped.key.name, skipped.workflow, base
    previous = db.value(_LAST_TICK, values) or 0
    for version, tick, is_dated in db.query(_SINCE, values):
        if not (is_dated and previous <= tick < skipped.tick):
            break
        base, previous = version, tick
    return base
