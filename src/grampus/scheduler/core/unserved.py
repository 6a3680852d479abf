"""Finds the groups whose waiting work no worker could take, even with free slots."""

from __future__ import annotations

from grampus.scheduler.core.booking.selection import suits_line
from grampus.scheduler.core.inputs import BookedLine, ReadyTask
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.scheduler import Scheduler


def find_unserved(scheduler: Scheduler) -> dict[str, bool]:
    """Returns these groups, and whether each has available workers at all."""
    tasks = list(scheduler.queue.first_tasks())
    if not tasks:
        return {}
    available: dict[str, list[WorkerCapacity]] = {}
    for worker in scheduler.workers.values():
        if not (worker.silent or worker.draining):
            available.setdefault(worker.group, []).append(worker)
    return {
        task.group: task.group in available
        for task in tasks
        if not any(_may_suit(worker, task) for worker in available.get(task.group, ()))
    }


def _may_suit(worker: WorkerCapacity, task: ReadyTask) -> bool:
    line = task.line
    # What a worker offers is unknown until it connects, and a Spark service may still be starting.
    if not isinstance(line, BookedLine) or not worker.connected or task.spark:
        return True
    return suits_line(worker, line)
