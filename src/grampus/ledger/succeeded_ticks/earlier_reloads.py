"""Finds the date that a run by hand would have reloaded under the earlier data rules."""

from __future__ import annotations

import msgspec

from grampus.domain.flow.reused_results import changed_params
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.former_names import lives_of
from grampus.storage.sqlite import Database

_NEWEST_DATE = """
SELECT max(tick) FROM (SELECT max(tick) AS tick FROM run_tick WHERE workflow = ?1 AND tick <= ?2
    UNION ALL SELECT max(tick) FROM data WHERE name = ?1 AND tick <= ?2)
"""
#: The params of each schedule's last run for a date.
_PARAMS = """
SELECT r.params, max(r.seq) FROM run_tick t CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ? AND r.version > ? AND r.version <= ? AND t.tick = ? GROUP BY t.schedule
"""
_END_OF_TIME = 2**62


def find_newest_date(db: Database, workflow: str, tick: int) -> int | None:
    """Returns the last date up to a time. Dates in the future only count if there are no others."""
    date: int | None = db.value(_NEWEST_DATE, (workflow, tick))
    return db.value(_NEWEST_DATE, (workflow, _END_OF_TIME)) if date is None else date


def had_params(
    db: Database, workflow: str, date: int | None, definition: Workflow, params: bytes
) -> bool:
    """Returns True if a date had these params. One that has been added since needs its default."""
    defaults = {each.name: each.default for each in definition.params}
    return any(
        not changed_params(defaults | msgspec.json.decode(of_date), msgspec.json.decode(params))
        for life in lives_of(db, workflow)
        for of_date, _ in db.query(_PARAMS, (*life, date))
    )
