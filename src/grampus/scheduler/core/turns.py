"""Decides whose turn it is when several owners wait at the same priority in the same group.

Rule: when a task starts, the tasks behind it that have the same owner go to the back. Tasks that it
has overtaken keep their turn, so an owner's small tasks never cost its large one a reservation.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable

from grampus.scheduler.core.inputs import ReadyTask

#: Owner, group, priority, and True for endpoints.
_Key = tuple[str, str, int, bool]
#: Age and order of arrival of a task, and the number of its start.
_Start = tuple[int, int, int]


def _key(task: ReadyTask) -> _Key:
    return task.owner, task.group, task.priority, task.endpoint is not None


class Turns:
    def __init__(self) -> None:
        #: Each list ascends both by the place of the tasks and by the number of the start.
        self._starts: dict[_Key, list[_Start]] = {}
        self.count = 0

    def of(self, order: int, task: ReadyTask) -> int:
        """Returns the turn of a task; the smallest comes first. It never decreases while the task
        is the first of its line."""
        starts = self._starts.get(_key(task), ())
        ahead = bisect_left(starts, (task.age, order, 0))
        return starts[ahead - 1][2] if ahead else 0

    def take(self, order: int, task: ReadyTask) -> None:
        self.count += 1
        starts = self._starts.setdefault(_key(task), [])
        del starts[bisect_left(starts, (task.age, order, 0)) :]
        starts.append((task.age, order, self.count))

    def keep_only(self, waiting: Iterable[tuple[int, ReadyTask]]) -> None:
        """Forgets the starts that do not decide the turn of one of these tasks."""
        needed = {self.of(order, task) for order, task in waiting}
        self._starts = {
            key: kept
            for key, starts in self._starts.items()
            if (kept := [start for start in starts if start[2] in needed])
        }
