"""Lets member 0 decide the outcome of a task with an `engine`.

Helpers reach the task's folder only through member 0's processes. So one that is lost can't change
the result, and nobody has to wait for its lease.
"""

from __future__ import annotations

from grampus.domain.flow.elements import task_index
from grampus.domain.run import AttemptState
from grampus.domain.training.engines import NOT_STARTED_EXIT
from grampus.ledger.runs.apply.booked.ends import GANG, BookedEnd
from grampus.ledger.runs.apply.booked.gangs import live_members
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ReportAttempt
from grampus.ledger.runs.graph import Graph

_DISMISSED = "stopped, because member 0 has ended"


def dismissals(
    tx: RunTransaction, report: ReportAttempt, run: str, graph: Graph, task: int
) -> list[ReportAttempt]:
    """Returns the ends of the helpers, which precede member 0's final `report`. After a
    cancellation they report by themselves, so that it means that no process is left. A kernel
    doesn't wait for that, because the leases of its helpers never expire."""
    if report.state == AttemptState.CANCELLED and task not in graph.endpoints:
        return []
    at, state = report.at, AttemptState.CANCELLED
    return [
        ReportAttempt(at, each.session, each.n, state, at, None, _DISMISSED, (), None, 0, 0)
        for each in live_members(tx, run, task)
        if each.task != task
    ]


def goes_on_without(
    tx: RunTransaction, run: str, helper: int, before: AttemptState, end: BookedEnd
) -> bool:
    """Returns True if the end of a helper leaves its gang alone. One that could not start stops
    the gang, because member 0 would wait for it in vain."""
    task = task_index(helper)
    if all(each.task != task for each in live_members(tx, run, task)):
        return False
    if end.cause == GANG:
        return True
    if end.report.exit is None:
        return before == AttemptState.RUNNING
    return end.report.exit != NOT_STARTED_EXIT


def take_late_success(tx: RunTransaction, report: ReportAttempt) -> bool:
    """Replaces a dismissal with the helper's own end, which has the sizes of its logs. Returns
    False if it wasn't dismissed."""
    row = tx.db.one(
        "UPDATE attempt SET state = ?, exit = ?, error = '', stdout = ?, stderr = ?"
        " WHERE session = ? AND n = ? AND error = ? RETURNING run, task, attempt",
        (
            report.state, report.exit, report.stdout, report.stderr,
            report.session, report.n, _DISMISSED,
        ),
    )  # fmt: skip
    if row is not None:
        tx.db.execute("UPDATE outcome SET cause = '' WHERE (run, task, attempt) = (?, ?, ?)", row)
    return row is not None
