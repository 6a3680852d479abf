"""Finds repairs: the reruns that take the place of an earlier run.

`run start --like --from` makes no repair. It may only try other params, so the earlier run still
counts beside it.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.reruns.selection import UNFINISHED
from grampus.ledger.apply_versions import RERUN_VERSION
from grampus.ledger.succeeded_ticks.apply import last_deletion
from grampus.storage.sqlite import Database

_IS_REPAIR = (
    f"instr(e.selection, '{UNFINISHED}') AND (r.state != 'CANCELLED' OR r.started IS NOT NULL)"
)
_OPEN = f"""
SELECT r.id, t.tick, t.schedule, r.state, r.seq
FROM run_tick t CROSS JOIN rerun e ON e.run = t.run CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ? AND t.tick BETWEEN ? AND ? AND r.version > ? AND r.state != 'SUCCEEDED'
AND {_IS_REPAIR} AND NOT EXISTS (
    SELECT 1 FROM run_tick u CROSS JOIN run s ON s.id = u.run
    WHERE u.workflow = t.workflow AND u.tick = t.tick AND u.schedule IN ('', t.schedule)
    AND s.state = 'SUCCEEDED' AND (s.seq > r.seq OR s.ended > r.ended)
) ORDER BY r.seq
"""
#: Trials and the sub-runs of other reruns don't replace a run.
_NEWEST = f"""
WITH RECURSIVE later (id) AS (
    SELECT ?1 UNION SELECT r.id FROM later CROSS JOIN rerun e ON e.source = later.id
    CROSS JOIN run r ON r.id = e.run
    CROSS JOIN workflow_version v ON v.name = r.workflow AND v.version = r.version
    WHERE {_IS_REPAIR} AND NOT v.trial
    AND NOT EXISTS (SELECT 1 FROM origin o CROSS JOIN run p ON p.id = o.owner WHERE o.run = r.id)
) SELECT id, state FROM later CROSS JOIN run USING (id) WHERE id != ?1 ORDER BY seq DESC LIMIT 1
"""


class OpenRepair(NamedTuple):
    run: str
    tick: int
    #: The full name of its schedule if the workflow has several, else "".
    schedule: str
    state: str
    seq: int


def has_repairs(db: Database) -> bool:
    return bool(db.value("SELECT value FROM meta WHERE key = 'apply_version'") >= RERUN_VERSION)


def newest_repair(db: Database, run: str) -> tuple[str, str] | None:
    """Returns the ID and state of the run that has taken the place of `run`, if there is one."""
    row = db.one(_NEWEST, (run,)) if has_repairs(db) else None
    return None if row is None else (row[0], row[1])


def open_repairs(db: Database, workflow: str, first: int, last: int) -> list[OpenRepair]:
    """Returns the newest repair of each tick and schedule, unless it or a later run has succeeded.
    The runs before it no longer count, because it may have overwritten half of their data."""
    if not has_repairs(db):
        return []
    rows = db.query(_OPEN, (workflow, first, last, last_deletion(db, workflow)[0]))
    return list({row[1:3]: OpenRepair(*row) for row in rows}.values())
