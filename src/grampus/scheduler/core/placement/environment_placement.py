"""Places tasks that need an environment of packages, and decides which workers make one.

Such tasks wait in queues of their own, without a slot, until a worker of their group has the
environment. A worker is asked to make it when those that have it, or are making it, have fewer
slots than tasks wait, or are too small for the first task. So one task costs one installation, and
a thousand use many workers.

The tasks that have waited for a failed installation start, and fail with its error. Their retries
wait for another installation.
"""

from __future__ import annotations

from collections.abc import Sequence

from grampus.scheduler.core.inputs import PartialLine, ReadyTask
from grampus.scheduler.core.placement.avoidance import Avoidance
from grampus.scheduler.core.placement.candidates import Candidates, place_group
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.ready_queue import ReadyQueue

#: Maximum number of workers that are asked in one step, for one queue.
MAX_REQUESTS = 100


def with_environment(workers: Sequence[WorkerCapacity], key: str) -> list[WorkerCapacity]:
    """Returns the workers on which tasks with this environment start now. If all installations have
    failed, these are the workers where they fail with the error."""
    having = [worker for worker in workers if worker.environments.has(key)]
    if having or any(worker.environments.making_since(key) is not None for worker in workers):
        return having
    return [worker for worker in workers if worker.environments.has_failed(key)]


def forget_failures(
    queue: ReadyQueue, line: PartialLine, workers: Sequence[WorkerCapacity]
) -> None:
    """Forgets the failed installations that the first task of a queue has not waited for, if it is
    a retry."""
    task = queue.peek(line)
    if task is not None and task.retrying:
        for worker in workers:
            worker.environments.forget_failure(line.environment, task.due)


def place_with_environment(
    queue: ReadyQueue,
    line: PartialLine,
    workers: Sequence[WorkerCapacity],
    avoidance: Avoidance,
    limit: int,
    now: int,
) -> tuple[list[tuple[WorkerCapacity, ReadyTask]], Sequence[tuple[WorkerCapacity, ReadyTask]]]:
    """Places tasks of a queue on the workers that have its environment.

    Also returns which workers are asked to make it, each with a task that needs it. `workers` are
    those of the group that are available."""
    placed: list[tuple[WorkerCapacity, ReadyTask]] = []
    while True:
        forget_failures(queue, line, workers)
        having = with_environment(workers, line.environment)
        # After a failure, tasks start one by one, because the next one may be a retry.
        has_failed = bool(having) and having[0].environments.has_failed(line.environment)
        room = min(limit - len(placed), 1 if has_failed else limit)
        candidates = Candidates(having, workers, line.environment)
        more = place_group(queue, line, candidates, avoidance, room, now) if having else []
        placed += more
        if not (has_failed and more):
            break
    return placed, request_environment(queue, line, workers, having, avoidance, now)


def request_environment(
    queue: ReadyQueue,
    line: PartialLine,
    workers: Sequence[WorkerCapacity],
    having: Sequence[WorkerCapacity],
    avoidance: Avoidance,
    now: int,
) -> Sequence[tuple[WorkerCapacity, ReadyTask]]:
    """Returns which workers are asked to make the environment of a queue, each with a task that
    needs it. `having`: those of `workers` that have it."""
    key = line.environment
    asked: list[tuple[WorkerCapacity, ReadyTask]] = []
    waiting = queue.count(line)
    if not waiting:
        return asked
    if (first := queue.peek(line)) and avoidance.concerns(first):
        able_later = Candidates(having, workers, key).able(first.slots)
        avoided = avoidance.preference(first, able_later).avoided
        workers = [worker for worker in workers if worker not in avoided]
    others = [worker for worker in workers if worker.environments.may_make(key)]
    if having:
        others = [worker for worker in others if not worker.environments.is_poor_choice(key)]
    has, lacks = set(having), set(others)
    #: The workers that have the environment or will have it.
    expected = [
        worker
        for worker in workers
        if worker in has or not (worker in lacks or worker.environments.is_poor_choice(key))
    ]
    while len(asked) < MAX_REQUESTS and (task := queue.peek(line)):
        # The first task may need more slots than any of them has.
        is_possible = any(worker.slots >= task.slots for worker in expected)
        if is_possible and sum(worker.slots for worker in expected) >= waiting:
            break
        able = [worker for worker in others if worker.slots >= task.slots]
        if not able:
            break
        if task.model:
            holders = (each for each in able if not each.environments.lacks_model(task.model))
            able = [each for each in holders if each.idle_slots >= task.slots] or able
        worker = min(able, key=lambda worker: worker.busy_slots / worker.slots)
        others.remove(worker)
        worker.environments.request(key, now)
        expected.append(worker)
        asked.append((worker, task))
    return asked
