"""Decides which attempts give way to a waiting task, and which of them have to be preempted."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from grampus.domain.flow.elements import task_index
from grampus.scheduler.core.inputs import BookedLine, LiveAttempt, ReadyTask, Standing
from grampus.scheduler.core.placement.bookings import Share, Used
from grampus.scheduler.core.placement.placement import WorkerCapacity

#: Behind every task in the order.
LAST: Standing = (2, 0, 0)


class Yielder(NamedTuple):
    """A live attempt that is ending, is preemptible, or has a short timeout."""

    attempt: LiveAttempt
    share: Share
    is_ending: bool


def may_preempt(task: ReadyTask, other: ReadyTask | LiveAttempt) -> bool:
    """Returns True if `other` is preemptible, behind `task` in the order, and not an element of the
    same map. Among owners only priority counts, or an older task would take back each turn."""
    compared = 3 if task.owner == other.owner else 2
    return (
        other.needs is not None
        and other.needs.preemptible
        and task.standing[:compared] < other.standing[:compared]
        and (task.run, task_index(task.index)) != (other.run, task_index(other.index))
    )


def gives_way(other: ReadyTask | LiveAttempt, task: ReadyTask) -> bool:
    """Returns True if `other` cannot keep `task` waiting for long."""
    return (other.needs is not None and other.needs.short) or may_preempt(task, other)


def without(used: Used, gone: Iterable[Yielder]) -> Used:
    left = used.copy()
    for each in gone:
        left.add(each.share, -1)
    return left


def find_victims(
    worker: WorkerCapacity, line: BookedLine, used: Used, gone: list[Yielder]
) -> list[LiveAttempt] | None:
    """Returns the attempts that have to be preempted so that a task of the line fits beside `used`,
    the first in the order first; None if it does not fit even without all of `gone`.

    Those of `gone` that are ending count as gone. Of the others, each is spared if the task fits
    without its room, so the last in the order goes first."""
    left = without(used, gone)
    slots = worker.idle_slots + sum(each.attempt.slots for each in gone)

    def fits() -> bool:
        return (not line.slots or slots >= line.slots) and not worker.bookings.lack(line, left)

    if not fits():
        return None
    victims = []
    running = [each for each in gone if not each.is_ending]
    for each in sorted(running, key=lambda each: (each.attempt.standing, each.attempt.token)):
        left.add(each.share)
        slots -= each.attempt.slots
        if not fits():
            left.add(each.share, -1)
            slots += each.attempt.slots
            victims.append(each.attempt)
    return victims
