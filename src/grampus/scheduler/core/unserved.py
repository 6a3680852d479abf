"""Finds the groups whose waiting work no worker could take, even with free slots."""

from __future__ import annotations

from collections.abc import Container

from msgspec.structs import replace

from grampus.scheduler.core.booking.selection import first_cohort, suits_line
from grampus.scheduler.core.inputs import BookedLine, ReadyTask
from grampus.scheduler.core.placement.placement import WorkerCapacity, suitable_workers
from grampus.scheduler.core.scheduler import Scheduler


def find_unserved(scheduler: Scheduler, ignored_runs: Container[str] = ()) -> dict[str, bool]:
    """Returns these groups, and whether each has live workers at all."""
    tasks = list(scheduler.queue.one_of_each_line(ignored_runs))
    if not tasks:
        return {}
    groups: dict[str, list[WorkerCapacity]] = {}
    for worker in scheduler.workers.values():
        groups.setdefault(worker.group, []).append(worker)
    live = {
        name: [worker for worker in group if not (worker.silent or worker.draining)]
        for name, group in groups.items()
    }
    return {
        task.group: bool(live.get(task.group))
        for task in tasks
        if not _may_run(task, live.get(task.group, []), groups.get(task.group, []))
    }


def _may_run(task: ReadyTask, live: list[WorkerCapacity], group: list[WorkerCapacity]) -> bool:
    """Asks the functions that placement uses, so that it covers whatever a task can need."""
    line = replace(task, spark="").line  # Its Spark service may still be starting.
    large = (worker for worker in live if worker.slots >= task.slots)
    if isinstance(line, str):
        return any(large)
    # What a worker offers is unknown until it connects.
    if not isinstance(line, BookedLine):
        return any(not w.connected or suitable_workers([w], group, line) for w in large)
    missing = line.needs.nodes - sum(not worker.connected for worker in live)
    able = (
        w
        for w in live
        if w.connected and suits_line(w, line) and suitable_workers([w], group, line.workers)
    )
    return missing <= 0 or bool(first_cohort(able, replace(line.needs, nodes=missing)))
