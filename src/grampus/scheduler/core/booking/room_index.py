"""Remembers for each line on which workers its tasks fit. Only workers that have changed are looked
at again, so lines that wait in a full cluster cost almost nothing."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping

from grampus.scheduler.core.booking.giving_way import LAST, Yielder, without
from grampus.scheduler.core.booking.selection import suits_line
from grampus.scheduler.core.inputs import BookedLine, LiveAttempt, Standing
from grampus.scheduler.core.placement.bookings import Used
from grampus.scheduler.core.placement.placement import WorkerCapacity


class Yielders:
    """The attempts of one worker that may give way to some task."""

    def __init__(self, worker: WorkerCapacity, attempts: list[Yielder]) -> None:
        self.attempts = attempts
        #: What is booked without them.
        self.rest: Used = without(worker.bookings.used, attempts)
        #: A task can only get room here by preemption if it is ahead of this.
        self.last: Standing = max(LAST if a.is_ending else a.attempt.standing for a in attempts)
        self.keys = {a.attempt.key for a in attempts}
        self.has_short = any(a.attempt.needs and a.attempt.needs.short for a in attempts)


class LineRoom:
    """The workers of one line, as of the beginning of the last walk."""

    def __init__(self, line: BookedLine, needs_jupyter: bool) -> None:
        self._line, self._needs_jupyter = line, needs_jupyter
        #: `Bookings.lack` of each worker on which its tasks can ever start, so not of those where
        #: endpoints leave too little.
        self.lacks: dict[WorkerCapacity, float] = {}
        #: Those that have room.
        self.roomy: dict[WorkerCapacity, None] = {}
        self._hopeful: dict[WorkerCapacity, None] = {}
        #: `Yielders.rest` of the workers that `hopeful` has yet to check.
        self._unchecked: dict[WorkerCapacity, Used] = {}

    def hopeful(self) -> dict[WorkerCapacity, None]:
        """Returns the workers that have room, at least without their `Yielders`."""
        for worker, rest in self._unchecked.items():
            if not worker.bookings.lack(self._line, rest):
                self._hopeful[worker] = None
        self._unchecked.clear()
        return self._hopeful

    def remove(self, worker: WorkerCapacity) -> None:
        if self.lacks.pop(worker, None) is not None:
            self.roomy.pop(worker, None)
            self._hopeful.pop(worker, None)
            self._unchecked.pop(worker, None)

    def add(self, worker: WorkerCapacity, yielders: Yielders | None) -> None:
        line, bookings = self._line, worker.bookings
        if not worker.counts or not suits_line(worker, line):
            return
        if self._needs_jupyter and worker.lacks_jupyter:
            return
        lack = bookings.lack(line, bookings.used)
        if lack and bookings.lasting.endpoints and bookings.lack(line, bookings.lasting):
            return
        self.lacks[worker] = lack
        if not lack:
            self.roomy[worker] = self._hopeful[worker] = None
        elif yielders is not None:
            self._unchecked[worker] = yielders.rest


class RoomIndex:
    def __init__(
        self,
        workers: Mapping[int, WorkerCapacity],
        live: Mapping[int, Mapping[int, LiveAttempt]],
        is_ending: Callable[[LiveAttempt], bool],
    ) -> None:
        self._workers, self._live, self._is_ending = workers, live, is_ending
        self._lines: dict[BookedLine, LineRoom] = {}
        self.yielders: dict[WorkerCapacity, Yielders] = {}

    def of(self, line: BookedLine) -> LineRoom:
        room = self._lines.get(line)
        if room is None:
            group = [each for each in self._workers.values() if each.group == line.workers.group]
            # Without any Jupyter in the group, the attempt starts and says what is missing.
            needs_jupyter = line.workers.needs_jupyter and not all(w.lacks_jupyter for w in group)
            room = self._lines[line] = LineRoom(line, needs_jupyter)
            for worker in group:
                room.add(worker, self.yielders.get(worker))
        return room

    def worker(self, session: int) -> WorkerCapacity | None:
        return self._workers.get(session)

    def keep_only(self, lines: Collection[BookedLine]) -> None:
        self._lines = {line: room for line, room in self._lines.items() if line in lines}

    def forget_jupyter(self) -> None:
        """Call it when a worker has come or gone."""
        self.keep_only({line for line in self._lines if not line.workers.needs_jupyter})

    def update(self, changed: Iterable[WorkerCapacity]) -> None:
        for worker in changed:
            is_there = self._workers.get(worker.session) is worker
            attempts = self.yielding_attempts(worker) if is_there else []
            if attempts:
                self.yielders[worker] = Yielders(worker, attempts)
            else:
                self.yielders.pop(worker, None)
            for room in self._lines.values():
                room.remove(worker)
                if is_there:
                    room.add(worker, self.yielders.get(worker))

    def yielding_attempts(self, worker: WorkerCapacity) -> list[Yielder]:
        found = []
        for attempt in self._live.get(worker.session, {}).values():
            if (needs := attempt.needs) is not None and attempt.endpoint is None:
                is_ending = self._is_ending(attempt) and attempt.n not in worker.stuck
                if is_ending or needs.short or needs.preemptible:
                    found.append(Yielder(attempt, worker.bookings.share_of(attempt), is_ending))
        return found
