"""Places the drivers of dynamic runs. They take no slot, so they wait for no other task."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.flow.calls import DRIVERS_PER_DEPTH
from grampus.scheduler.core.inputs import PartialLine, ReadyTask
from grampus.scheduler.core.placement.avoidance import Avoidance
from grampus.scheduler.core.placement.candidates import Candidates
from grampus.scheduler.core.placement.environment_placement import (
    forget_failures,
    request_environment,
    with_environment,
)
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.ready_queue import ReadyQueue

_Placed = Sequence[tuple[WorkerCapacity, ReadyTask]]


def place_drivers(
    queue: ReadyQueue,
    line: PartialLine,
    workers: Sequence[WorkerCapacity],
    avoidance: Avoidance,
    limit: int,
    now: int,
) -> tuple[_Placed, _Placed]:
    """Returns the drivers that start, and those whose worker has to build an environment first."""
    free = [worker for worker in workers if worker.drivers[line.depth] < DRIVERS_PER_DEPTH]
    able = free
    if line.environment:
        forget_failures(queue, line, free)
        able = with_environment(free, line.environment)
    placed: list[tuple[WorkerCapacity, ReadyTask]] = []
    while able and len(placed) < limit and (task := queue.peek(line)) is not None:
        choice = [each for each in able if each.drivers[line.depth] < DRIVERS_PER_DEPTH]
        if choice and avoidance.concerns(task):
            wish = avoidance.preference(task, Candidates(able, free, line.environment).able(0))
            choice = (
                [each for each in choice if each in wish.probes]
                or [each for each in choice if each not in wish.avoided]
                or [each for each in choice if each not in wish.barred]
            )
            if not choice and avoidance.step_aside(queue, task, wish):
                continue
        if not choice:
            break
        worker = min(choice, key=lambda each: each.drivers[line.depth])
        avoidance.on_placed(task, worker)
        queue.remove(task.run, task.index)
        worker.reserve(task)
        placed.append((worker, task))
    if not line.environment:
        return placed, ()
    return placed, request_environment(queue, line, free, able, avoidance, now)
