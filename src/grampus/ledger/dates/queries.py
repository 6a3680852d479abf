"""Reads what publishing has done to a workflow's dates, and which dates need a person."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from grampus.domain.access.visible import Visible
from grampus.ledger.runs.former_names import lives_of, present_name
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: How many of the newest failed backfills are looked at, and how many ticks of each are counted.
MAX_BACKFILLS, MAX_COUNTED = 100, 1_000
_FAILED = """
SELECT id, workflow, version, seq, created FROM backfill
WHERE failed > 0 AND state IN ('FAILED', 'PAUSED') AND {} ORDER BY seq DESC LIMIT ?
"""
#: Its failed ticks that have neither succeeded nor been accepted since it began.
_UNREPAIRED = """
SELECT json_group_array(tick) FROM (
    SELECT tick FROM backfill_tick t WHERE backfill = ? AND state = 'FAILED'
    AND NOT EXISTS (SELECT 1 FROM data d WHERE name = ? AND d.tick = t.tick
        AND (stamp > ? OR at > ?)) LIMIT ?)
"""


class FailedBackfill(NamedTuple):
    id: str
    workflow: str
    dates: int
    #: Those that neither a newer backfill nor the workflow's failing run has.
    own_dates: int


def read_note(db: Database, workflow: str) -> str:
    """Says what has happened to a workflow's dates when its newest version was published."""
    sql = (
        "SELECT text FROM date_note n JOIN workflow w ON w.name = n.workflow"
        " AND w.version = n.version WHERE n.workflow = ?"
    )
    return db.value(sql, (workflow,)) or ""


def list_failed_backfills(
    queries: RunQueries, visible: Visible, failing: Mapping[str, int]
) -> list[FailedBackfill]:
    """Returns those that have stopped with dates which are still failed, the newest first.
    `failing` has the tick of each failing workflow's run."""
    db, found = queries.database, []
    seen = {workflow: {tick} for workflow, tick in failing.items()}
    rows = db.query(_FAILED.format(visible.sql("workflow")), (MAX_BACKFILLS,))
    for id, name, version, *began in rows:
        workflow = present_name(db, name)
        is_there = db.one("SELECT 1 FROM workflow WHERE name = ? AND NOT deleted", (workflow,))
        lives = lives_of(db, workflow) if is_there and visible.has(workflow) else []
        if any(each.name == name and each.after < version <= each.version for each in lives):
            listed = db.value(_UNREPAIRED, (id, workflow, *began, MAX_COUNTED))
            if ticks := msgspec.json.decode(listed, type=set[int]):
                others = seen.setdefault(workflow, set())
                found.append(FailedBackfill(id, workflow, len(ticks), len(ticks - others)))
                others |= ticks
    return found
