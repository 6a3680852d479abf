"""Releases the booking of an attempt that has ended, and decides what its end counts as."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from grampus.domain.run import AttemptState
from grampus.domain.scalars.size import format_size
from grampus.domain.workflow import Task
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ReportAttempt

#: Causes that the ledger adds to those of workers: the attempt gave way, or another member has
#: ended its gang.
PREEMPTED, GANG = "preempted", "gang"


class BookedEnd(NamedTuple):
    """The end of an attempt of a booked task."""

    #: The report as it counts.
    report: ReportAttempt
    cause: str
    #: The memory that it had, in bytes.
    memory: int = 0
    #: For a gang: how long it waits before it starts again, in ms.
    delay: int = 0


def end_booking(
    tx: RunTransaction, report: ReportAttempt, cause: str, attempt: tuple[str, int, int]
) -> BookedEnd:
    """Deletes the booking of an attempt, and stores its cause. `attempt` is run, index, number."""
    memory, stop, notice = tx.db.one(
        "DELETE FROM booking WHERE session = ? AND n = ? RETURNING memory, stop, notice",
        (report.session, report.n),
    )
    state = report.state
    if cause == "gpu" and state == AttemptState.FAILED:
        report = replace(report, state=AttemptState.LOST, output=None)
    elif notice:
        # A task that saves its checkpoint and exits with 0 has not done its work.
        cause = PREEMPTED
        if state != AttemptState.LOST:
            report = replace(report, state=AttemptState.CANCELLED, error=stop, output=None)
    elif stop and state == AttemptState.CANCELLED and cause != "worker":
        report, cause = replace(report, error=stop), GANG
    if cause:
        tx.db.execute(
            "INSERT INTO outcome (run, task, attempt, cause) VALUES (?, ?, ?, ?)"
            " ON CONFLICT DO UPDATE SET cause = excluded.cause",
            (*attempt, cause),
        )
    return BookedEnd(report, cause, memory)


def was_preempted(tx: RunTransaction, attempt: tuple[str, int, int]) -> bool:
    sql = "SELECT cause FROM outcome WHERE run = ? AND task = ? AND attempt = ?"
    return bool(tx.db.value(sql, attempt) == PREEMPTED)


def grow_memory(tx: RunTransaction, run: str, index: int, task: Task, end: BookedEnd) -> str:
    """Doubles the memory of a task that has run out of it, up to `max_memory`. Returns a text with
    both sizes, or "" if it gets no more."""
    most = task.resources.max_memory
    if end.cause != "memory" or end.report.state != AttemptState.FAILED or end.memory >= most:
        return ""
    more = min(2 * end.memory, most)
    tx.db.execute("UPDATE restart SET memory = ? WHERE run = ? AND idx = ?", (more, run, index))
    had, gets = format_size(end.memory), format_size(more)
    return f"ran out of memory with {had}: the next one gets {gets}"
