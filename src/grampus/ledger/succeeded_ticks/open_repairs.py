"""Finds the repairs that put an earlier success of their tick in doubt."""

from __future__ import annotations

from typing import NamedTuple

from grampus.ledger.runs.replacements import IS_REPAIR, has_repairs
from grampus.ledger.succeeded_ticks.apply import last_deletion
from grampus.storage.sqlite import Database

_OPEN = f"""
SELECT r.id, t.tick, t.schedule, r.state, r.seq
FROM run_tick t CROSS JOIN rerun e ON e.run = t.run CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ? AND t.tick BETWEEN ? AND ? AND r.version > ? AND r.state != 'SUCCEEDED'
AND {IS_REPAIR} AND NOT EXISTS (
    SELECT 1 FROM run_tick u CROSS JOIN run s ON s.id = u.run
    WHERE u.workflow = t.workflow AND u.tick = t.tick AND u.schedule IN ('', t.schedule)
    AND s.state = 'SUCCEEDED' AND (s.seq > r.seq OR s.ended > r.ended)
) ORDER BY r.seq
"""


class OpenRepair(NamedTuple):
    run: str
    tick: int
    #: The full name of its schedule if the workflow has several, else "".
    schedule: str
    state: str
    seq: int


def open_repairs(db: Database, workflow: str, first: int, last: int) -> list[OpenRepair]:
    """Returns the newest repair of each tick and schedule, unless it or a later run has succeeded.
    The runs before it no longer count, because it may have overwritten half of their data."""
    if not has_repairs(db):
        return []
    rows = db.query(_OPEN, (workflow, first, last, last_deletion(db, workflow)[0]))
    return list({row[1:3]: OpenRepair(*row) for row in rows}.values())
