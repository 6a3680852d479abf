"""Places the drivers of dynamic runs. They take no slot, so they wait for no other task."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.flow.calls import DRIVERS_PER_DEPTH
from grampus.scheduler.core.inputs import PartialLine, ReadyTask
from grampus.scheduler.core.placement.environment_placement import (
    forget_failures,
    request_environment,
    with_environment,
)
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.ready_queue import ReadyQueue

_Placed = Sequence[tuple[WorkerCapacity, ReadyTask]]


def place_drivers(
    queue: ReadyQueue, line: PartialLine, workers: Sequence[WorkerCapacity], limit: int, now: int
) -> tuple[_Placed, _Placed]:
    """Returns the drivers that start, and those whose worker has to build an environment first."""
    free = [worker for worker in workers if worker.drivers[line.depth] < DRIVERS_PER_DEPTH]
    able = free
    if line.environment:
        forget_failures(queue, line, free)
        able = with_environment(free, line.environment)
    placed: list[tuple[WorkerCapacity, ReadyTask]] = []
    while able and len(placed) < limit and (task := queue.peek(line)) is not None:
        worker = min(able, key=lambda each: each.drivers[line.depth])
        if worker.drivers[line.depth] >= DRIVERS_PER_DEPTH:
            break
        queue.remove(task.run, task.index)
        worker.reserve(task)
        placed.append((worker, task))
    return placed, request_environment(queue, line, free, able, now) if line.environment else ()
