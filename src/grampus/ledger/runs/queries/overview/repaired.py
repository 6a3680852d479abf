"""Decides whether a workflow is failing when its newest runs involve reruns.

A repair counts for its own date, even if it belongs to a backfill, but not for later dates.
"""

from __future__ import annotations

from grampus.domain.run import RunState
from grampus.ledger.runs.replacements import IS_REPLACED, newest_repair
from grampus.storage.sqlite import Database

_MAX_SEARCHED = 300
_IS_RERUN = "EXISTS (SELECT 1 FROM rerun WHERE rerun.run = run.id)"
_INVOLVES_RERUN = f"SELECT {_IS_RERUN} OR {IS_REPLACED} FROM run WHERE seq = ?"
_ENDED = f"""
SELECT id, seq, tick, state, is_rerun FROM workflow CROSS JOIN (
    SELECT id, seq, tick, state, workflow, version, {_IS_RERUN} AS is_rerun FROM run
    WHERE workflow = ?1 AND seq <= ?2 ORDER BY seq DESC LIMIT {_MAX_SEARCHED}
) candidate WHERE name = ?1 AND state IN ('FAILED', 'SUCCEEDED') {{counts}}
"""


def after_repairs(
    db: Database, workflow: str, failed: int, succeeded: int, counts: str
) -> tuple[int, int]:
    """Takes the `seq` of the newest failure and success, or 0, and returns those that count.
    `counts` is the SQL condition for the runs that do."""
    newest = max(failed, succeeded)
    if not failed or not db.value(_INVOLVES_RERUN, (newest,)):
        return failed, succeeded
    rows = db.query(_ENDED.format(counts=counts), (workflow, newest))
    failure, repaired = 0, list[int]()
    for id, seq, tick, state, is_rerun in sorted(rows, key=lambda row: -row[1]):
        if state == RunState.SUCCEEDED and (failure or not is_rerun):
            return failure, seq
        if failure:
            continue
        if state == RunState.SUCCEEDED or _is_repaired(db, id):
            repaired.append(tick)
        elif not repaired or tick > max(repaired):
            failure = seq
    return failure, succeeded if succeeded < failure else 0


def _is_repaired(db: Database, run: str) -> bool:
    repair = newest_repair(db, run)
    return repair is not None and repair[1] == RunState.SUCCEEDED
