"""Explains that a task leaves a worker unused because of failures there."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.flow.elements import task_index
from grampus.ledger.runs.reason_codes import Reason
from grampus.ledger.runs.story import listed, span
from grampus.scheduler.core.booking.selection import suits_line
from grampus.scheduler.core.inputs import BookedLine, ReadyTask
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.waiting_reasons.workers import MAX_NAMES


def waits_for_other_worker(scheduler: Scheduler, task: ReadyTask, now: int) -> Reason | None:
    if task.is_delayed(now) or not scheduler.avoidance.concerns(task):
        return None
    if isinstance(line := task.line, BookedLine):
        able = {w for w in scheduler.workers.values() if w.counts and suits_line(w, line)}
    else:
        able = scheduler.candidates.of(line).able(task.slots)
    preference = scheduler.avoidance.preference(task, able)
    unused = [worker for worker in preference.barred if worker.idle_slots >= task.slots]
    if not unused:
        return None
    names = sorted(worker.name for worker in unused)
    where = listed(names, MAX_NAMES)
    if scheduler.avoidance.too_small_for(task.run, task.index).issuperset(names):
        why = f"for another worker, because its data doesn't fit on the disk of {where}"
    elif preference.suspects.isdisjoint(unused):
        patience = span(preference.patience)
        why = f"up to {patience} for another worker, because it has failed on {where}"
    else:
        why = f"for another worker, because tasks keep failing on {where}"
    text = f"{task.name} waits {why}"
    return Reason(code="other-worker", text=text, names=tuple(names[:MAX_NAMES]))


def explain_elements(scheduler: Scheduler, run: str, index: int, now: int) -> Iterator[Reason]:
    """Explains the first element of a `map` that waits for another worker."""
    for task in scheduler.queue.of_run(run):
        if task_index(task.index) == index and (
            reason := waits_for_other_worker(scheduler, task, now)
        ):
            yield reason
            return
