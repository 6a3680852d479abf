"""Says which workers suit a line, and selects the best of them for a task or for a gang."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

from grampus.domain.resources.needs import Needs
from grampus.domain.resources.offer import missing_labels
from grampus.scheduler.core.inputs import BookedLine
from grampus.scheduler.core.placement.placement import WorkerCapacity

#: Smaller is better. None: the worker is out of the question.
Rank = Callable[[WorkerCapacity], tuple[float, ...] | None]


def suits_line(worker: WorkerCapacity, line: BookedLine) -> bool:
    """Returns True if a task of the line could run on the worker if that were empty and available.
    Whether it needs Jupyter there depends on the whole group, and is not checked."""
    wanted, needs, bookings = line.workers, line.needs, worker.bookings
    folder = bookings.offer.folder
    return (
        worker.group == wanted.group
        and worker.definitions >= wanted.definitions
        and worker.slots >= line.slots
        and (worker.isolates_fully or not wanted.needs_isolation)
        and (not wanted.spark or bookings.newest_replica(wanted.spark) > 0)
        and not (needs.labels and missing_labels(bookings.offer.labels, needs.labels))
        and (not needs.checkpoints or (folder != "" and line.folder in ("", folder)))
        and (bookings.offer.runs_images or not needs.image)
        and bookings.is_large_enough(line)
    )


def cohorts_of(worker: WorkerCapacity, needs: Needs) -> list[tuple[str, str]]:
    """Returns the names of the sets of workers with which this one can form a gang. Members share
    their checkpoint directory. They all have an address in the network, or are on one machine."""
    offer = worker.bookings.offer
    folder = offer.folder if needs.checkpoints else ""
    on_machine = folder, f"machine {offer.machine}"
    return [on_machine] if offer.is_local else [on_machine, (folder, "network")]


def first_cohort(workers: Iterable[WorkerCapacity], needs: Needs) -> list[WorkerCapacity]:
    """Returns one worker for each member, as early in `workers` as possible; [] if there are too
    few that can work together."""
    cohorts: dict[tuple[str, str], list[WorkerCapacity]] = {}
    for worker in workers:
        if needs.nodes == 1:
            return [worker]
        for name in cohorts_of(worker, needs):
            members = cohorts.setdefault(name, [])
            members.append(worker)
            if len(members) == needs.nodes:
                return members
    return []


class Ranking:
    """Keeps workers in the order of a rank during one walk, so that each further task of a line
    does not have to look at all of them. A rank can get worse at any time, but gets better only for
    workers that are appended to `touched`."""

    def __init__(
        self, workers: Collection[WorkerCapacity], touched: Sequence[WorkerCapacity]
    ) -> None:
        self._workers, self._touched = workers, touched
        self._heap: list[tuple[tuple[float, ...], int]] = []
        self._by_session: dict[int, WorkerCapacity] = {}
        #: How many of `touched` are in the heap; None before the first use.
        self._seen: int | None = None

    def best(self, rank: Rank, needs: Needs) -> list[WorkerCapacity]:
        """Returns the best workers for all members of a task, or []."""
        if len(self._workers) < needs.nodes:
            return []
        new = self._workers if self._seen is None else self._touched[self._seen :]
        self._seen = len(self._touched)
        for worker in new:
            if worker in self._workers and (found := rank(worker)) is not None:
                self._by_session[worker.session] = worker
                heapq.heappush(self._heap, (found, worker.session))
        if not self._heap:
            return []
        taken: dict[int, tuple[float, ...]] = {}
        members = first_cohort(self._pop(rank, taken), needs)
        for session, found in taken.items():
            heapq.heappush(self._heap, (found, session))
        return members

    def _pop(self, rank: Rank, taken: dict[int, tuple[float, ...]]) -> Iterator[WorkerCapacity]:
        while self._heap:
            known, session = heapq.heappop(self._heap)
            worker = self._by_session[session]
            if session in taken or (found := rank(worker)) is None:
                continue
            if found != known:
                heapq.heappush(self._heap, (found, session))
            else:
                taken[session] = found
                yield worker
