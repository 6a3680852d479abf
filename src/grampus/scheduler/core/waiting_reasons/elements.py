"""Explains what holds up the elements of a `map` that workers already have."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.flow.elements import element_name, task_index
from grampus.ledger.runs.reason_codes import Reason
from grampus.ledger.runs.run_status import TaskStatus
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.scheduler import Scheduler

MAX_REASONS = 5


def explain_held_elements(scheduler: Scheduler, run: str, task: TaskStatus) -> Iterator[Reason]:
    """Yields one reason for each worker and cause, with the first element that it holds up."""
    held: dict[tuple[str, str], list[int]] = {}
    for attempt in sorted(scheduler.attempts_of(run), key=lambda each: each.index):
        worker = scheduler.workers.get(attempt.session)
        if worker is None or task_index(attempt.index) != task.index:
            continue
        if cause := _find_cause(worker, attempt.n):
            held.setdefault((worker.name, cause), []).append(attempt.index)
    for (name, cause), (first, *others) in list(held.items())[:MAX_REASONS]:
        verb = f"and {len(others)} more are" if others else "is"
        text = f"{element_name(task.name, first)} {verb} held up on {name}: {cause}"
        yield Reason(code="elements", text=text, names=(name,))


def _find_cause(worker: WorkerCapacity, n: int) -> str:
    if not worker.connected:
        return "the worker does not respond"
    if n in worker.stuck:
        return "the processes cannot be killed"
    return worker.preparing.get(n, "")
