"""Remembers which workers hold the large inputs of tasks, to break ties in placement.

It is only a hint, so a new leader starts without it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from grampus.domain.flow.elements import element_index, element_number, task_index
from grampus.scheduler.core.inputs import LiveAttempt, ReadyTask

#: A smaller result arrives in about the time that a task needs to start.
MIN_BYTES = 1024 * 1024
#: The number of tasks and elements that are remembered. The oldest ones are forgotten.
MAX_READERS = 20_000


class InputLocations:
    def __init__(self) -> None:
        #: By the run and index of a reader: the bytes of its inputs that each session has.
        self._bytes: dict[tuple[str, int], Counter[int]] = {}

    def on_result(self, attempt: LiveAttempt, size: int, readers: Iterable[int]) -> None:
        """`readers` are the indexes of the tasks that use the result of this attempt."""
        number = element_number(attempt.index)
        for reader in readers:
            self._add((attempt.run, reader), attempt.session, size)
            if number is not None:
                # If the reader maps over this list, its element at the same position gets it.
                self._add((attempt.run, element_index(reader, number)), attempt.session, size)

    def _add(self, reader: tuple[str, int], session: int, size: int) -> None:
        self._bytes.setdefault(reader, Counter())[session] += size
        if len(self._bytes) > MAX_READERS:
            del self._bytes[next(iter(self._bytes))]

    def holders(self, task: ReadyTask) -> list[int]:
        """Returns the sessions that have inputs of a task, starting with the most bytes."""
        if not self._bytes:
            return []
        own = self._bytes.get((task.run, task.index))
        found = own or self._bytes.get((task.run, task_index(task.index)))
        return [session for session, _ in found.most_common()] if found else []
