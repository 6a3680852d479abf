"""Turns the tasks that a step has placed into commands for the ledger."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.flow.elements import task_index
from grampus.ledger.bookings.commands import Placed, StartBooked
from grampus.ledger.runs.commands import StartAttempts
from grampus.scheduler.core.inputs import ReadyTask
from grampus.scheduler.core.placement.placement import WorkerCapacity

#: Maximum number of starts in one command.
MAX_STARTS_PER_COMMAND = 100


def start_commands(
    now: int, epoch: int, placed: Sequence[tuple[WorkerCapacity, ReadyTask]]
) -> tuple[StartAttempts | StartBooked, ...]:
    """The members of a gang are in `placed` in the order of their ranks."""
    plain: dict[tuple[int, str, int | None], list[tuple[int, int]]] = {}
    booked: dict[tuple[str, int, int], list[Placed]] = {}
    for worker, task in placed:
        if task.needs is None:
            # Only the ledger knows who shares a partition, and it refuses a command as a whole.
            together = worker.session, task.run, task.index if task.datasets else None
            plain.setdefault(together, []).append((task.index, task.attempt))
            continue
        index = task_index(task.index) if task.needs.nodes > 1 else task.index
        offer = worker.bookings.offer
        member = Placed(worker.session, task.gpus, offer.address, offer.folder)
        booked.setdefault((task.run, index, task.attempt), []).append(member)
    starts: list[StartAttempts | StartBooked] = [
        StartAttempts(now, epoch, session, run, tasks[i : i + MAX_STARTS_PER_COMMAND])
        for (session, run, _), tasks in plain.items()
        for i in range(0, len(tasks), MAX_STARTS_PER_COMMAND)
    ]
    for key, members in booked.items():
        starts.append(StartBooked(now, epoch, *key, tuple(members)))
    return tuple(starts)
