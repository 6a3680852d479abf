"""Says what is left to do after a user has retried a sub-run. The run that started it has failed
with it, and does not continue by itself."""

from __future__ import annotations

from grampus.domain.run import RunState
from grampus.domain.user_action import UserAction
from grampus.ledger.runs.reason_codes import Reason
from grampus.storage.sqlite import Database

_PARENT = """
SELECT p.id, p.workflow, p.state FROM origin o
JOIN sub_run s ON s.run = o.owner AND s.idx = o.idx AND s.child = o.run JOIN run p ON p.id = s.run
WHERE o.run = ?
"""
#: Sub-runs at any depth that are in a later round than the one whose end their parents have seen.
_RETRIED = """
WITH RECURSIVE below (id, workflow, state, is_later) AS (
    SELECT id, workflow, state, 0 FROM run WHERE id = ?
    UNION ALL
    SELECT c.id, c.workflow, c.state, c.round > 1 AND coalesce(
        (SELECT state FROM task_run t WHERE t.run = s.run AND t.idx = s.idx),
        (SELECT state FROM element e WHERE e.run = s.run AND e.idx = s.idx)
    ) IN ('FAILED', 'TIMED_OUT')
    FROM below b JOIN sub_run s ON s.run = b.id JOIN run c ON c.id = s.child
    WHERE b.state = 'FAILED'
)
SELECT id, workflow, state FROM below WHERE is_later AND state NOT IN ('FAILED', 'CANCELLED')
LIMIT 1
"""


def read_retry_advice(db: Database, run: str, state: RunState) -> Reason | None:
    """Returns the advice for a run, if it or one of its sub-runs was retried alone."""
    if state == RunState.FAILED:
        child = db.one(_RETRIED, (run,))
        if child is None:
            return None
        since = "has succeeded" if child[2] == RunState.SUCCEEDED else f"is {child[2]}"
        return _advice(db, run, f"run {child[0]} of {child[1]} was retried and {since}")
    parent = db.one(_PARENT, (run,))
    if parent is None or parent[2] != RunState.FAILED or state == RunState.CANCELLED:
        return None
    # If the run has ended before its parent, the parent has seen its outcome.
    later = (
        "SELECT c.ended IS NULL OR c.ended > p.ended FROM run c, run p WHERE c.id = ? AND p.id = ?"
    )
    if not db.value(later, (run, parent[0])):
        return None
    return _advice(db, parent[0], f"its parent, run {parent[0]} of {parent[1]}, is still FAILED")


def _advice(db: Database, failed: str, what: str) -> Reason:
    """Names the outermost failed run, because its retry continues all runs below it."""
    while (parent := db.one(_PARENT, (failed,))) is not None and parent[2] == RunState.FAILED:
        failed = parent[0]
    action = UserAction("retry-run", failed)
    return Reason(code="retry-left", text=what, names=(failed,), action=action)
