"""Remembers which workers hold the large inputs, datasets and processes of tasks, for placement.

It is only a hint. A new leader starts with the worker that last wrote each dataset.
"""

from __future__ import annotations

from collections import Counter, deque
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
#: The number of runs whose shared processes are remembered, and of processes for each.
MAX_RUNS, MAX_PROCESSES = 2_000, 64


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
        #: By run: the session of each step with `reuse: run` that no other has followed yet.
        self._processes: dict[str, deque[int]] = {}
        #: By the run and index of a step: the session of the one that it follows.
        self._followed: dict[tuple[str, int], int] = {}

    def on_shared_step(self, attempt: LiveAttempt) -> None:
        """Call it when an attempt with `reuse: run` ends."""
        self._followed.pop((attempt.run, attempt.index), None)
        sessions = self._processes.pop(attempt.run, None) or deque(maxlen=MAX_PROCESSES)
        sessions.append(attempt.session)
        self._processes[attempt.run] = sessions
        if len(self._processes) > MAX_RUNS:
            del self._processes[next(iter(self._processes))]

    def _follow(self, task: ReadyTask) -> int | None:
        """Returns the session of the step before this one. A process takes one step at a time, so
        only the first that asks follows it, and a fan-out still spreads over the workers."""
        step = task.run, task.index
        if step not in self._followed and (sessions := self._processes.get(task.run)):
            self._followed[step] = sessions.pop()
            if len(self._followed) > MAX_READERS:
                del self._followed[next(iter(self._followed))]
        return self._followed.get(step)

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
        """Returns the session of the previous step, unless only others have the task's data."""
        data, previous = self._holders_of_data(task), self._follow(task)
        if previous is None or (data.sessions and previous not in data.sessions):
            return data
        return Holders([previous, *data.sessions], is_firm=True)

    def _holders_of_data(self, task: ReadyTask) -> Holders:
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
