"""Finds the groups whose waiting work no worker could take, even with free slots."""

from __future__ import annotations

from collections.abc import Container, Sequence

from msgspec.structs import replace

from grampus.scheduler.core.booking.selection import first_cohort, suits_line
from grampus.scheduler.core.inputs import BookedLine, ReadyTask
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.scheduler import Scheduler


def find_unserved(scheduler: Scheduler, ignored_runs: Container[str] = ()) -> dict[str, bool]:
    """Returns these groups, and whether each has available workers at all."""
    tasks = list(scheduler.queue.one_of_each_line(ignored_runs))
    if not tasks:
        return {}
    available: dict[str, list[WorkerCapacity]] = {}
    for worker in scheduler.workers.values():
        if not (worker.silent or worker.draining):
            available.setdefault(worker.group, []).append(worker)
    return {
        task.group: task.group in available
        for task in tasks
        if not _may_run(task, available.get(task.group, ()))
    }


def _may_run(task: ReadyTask, workers: Sequence[WorkerCapacity]) -> bool:
    line = task.line
    # A Spark service may still be starting.
    if not isinstance(line, BookedLine) or task.spark:
        return any(worker.slots >= task.slots for worker in workers)
    # What a worker offers is unknown until it connects.
    missing = line.needs.nodes - sum(not worker.connected for worker in workers)
    suitable = (worker for worker in workers if worker.connected and suits_line(worker, line))
    return missing <= 0 or bool(first_cohort(suitable, replace(line.needs, nodes=missing)))
