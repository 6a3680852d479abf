"""Remembers which workers hold the large inputs and the datasets of tasks, for placement.

It is only a hint. A new leader starts with the worker that last wrote each dataset.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from grampus.domain.flow.elements import element_index, element_number, task_index
from grampus.scheduler.core.inputs import LiveAttempt, ReadyTask

#: A smaller result arrives in about the time that a task needs to start.
MIN_BYTES = 1024 * 1024
#: The number of tasks and elements that are remembered. The oldest ones are forgotten.
MAX_READERS = 20_000
#: The number of datasets that are remembered, and of workers for each.
MAX_DATASETS, MAX_COPIES = 20_000, 4


class Holders(NamedTuple):
    """The sessions that have what a task needs, the best one first."""

    sessions: Sequence[int] = ()
    #: True if any idle slot there is better than another worker. Otherwise they only break ties.
    is_firm: bool = False


NO_HOLDERS = Holders()


class InputLocations:
    def __init__(self) -> None:
        #: By the run and index of a reader: the bytes of its inputs that each session has.
        self._bytes: dict[tuple[str, int], Counter[int]] = {}
        #: By dataset: the sessions that have a copy, the newest first.
        self._copies: dict[str, list[int]] = {}

    def on_datasets(self, datasets: Iterable[str], session: int) -> None:
        """Call it when an attempt with datasets starts."""
        for name in datasets:
            others = [each for each in self._copies.pop(name, ()) if each != session]
            self._copies[name] = [session, *others][:MAX_COPIES]
            if len(self._copies) > MAX_DATASETS:
                del self._copies[next(iter(self._copies))]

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

    def holders(self, task: ReadyTask) -> Holders:
        """Returns the sessions that have datasets of a task, or else those that have its inputs,
        starting with the most bytes."""
        if task.datasets:
            copies = Counter(each for name in task.datasets for each in self._copies.get(name, ()))
            if copies:
                return Holders([session for session, _ in copies.most_common()], is_firm=True)
        if not self._bytes:
            return NO_HOLDERS
        own = self._bytes.get((task.run, task.index))
        found = own or self._bytes.get((task.run, task_index(task.index)))
        return Holders([session for session, _ in found.most_common()]) if found else NO_HOLDERS
