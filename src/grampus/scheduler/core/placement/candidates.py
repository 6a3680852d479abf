"""Selects the worker for each task that uses slots, without looking at every worker. The ledger
checks every start again when it applies it. `booking` does the same for booked tasks.
"""

from __future__ import annotations

import heapq
from collections.abc import Collection, Mapping, Sequence

from grampus.scheduler.core.input_locations import NO_HOLDERS, Holders
from grampus.scheduler.core.inputs import PartialLine, ReadyTask
from grampus.scheduler.core.placement.avoidance import Avoidance, Preference
from grampus.scheduler.core.placement.placement import WorkerCapacity, able_workers
from grampus.scheduler.core.ready_queue import ReadyQueue


class _ByLoad:
    """A heap of the workers that have room for a task with this many slots.

    A worker that got busier is put right when it reaches the top. One that got less busy has to
    be added again, and leaves its old entry behind."""

    def __init__(self, workers: Sequence[WorkerCapacity], slots: int) -> None:
        self._workers, self._slots = workers, slots
        #: The share of used slots in the valid entry of a worker, by its position in `workers`.
        self._shares = {
            at: each.busy_slots / each.slots
            for at, each in enumerate(workers)
            if each.slots >= slots
        }
        self._rebuild()

    def _rebuild(self) -> None:
        self._heap = [(share, at) for at, share in self._shares.items()]
        heapq.heapify(self._heap)

    def add(self, at: int) -> None:
        worker = self._workers[at]
        share = worker.busy_slots / worker.slots
        if worker.slots >= self._slots and share < self._shares.get(at, share + 1):
            self._shares[at] = share
            heapq.heappush(self._heap, (share, at))
            if len(self._heap) > 4 * len(self._workers):
                self._rebuild()

    def first(self, now: int) -> WorkerCapacity | None:
        heap, shares = self._heap, self._shares
        while heap:
            share, at = heap[0]
            worker = self._workers[at]
            if shares.get(at) != share:
                heapq.heappop(heap)
            elif worker.free_slots(now) < self._slots:
                del shares[at]
                heapq.heappop(heap)
            elif share != worker.busy_slots / worker.slots:
                shares[at] = worker.busy_slots / worker.slots
                heapq.heapreplace(heap, (shares[at], at))
            else:
                return worker
        return None

    def first_except(self, now: int, unwanted: Collection[WorkerCapacity]) -> WorkerCapacity | None:
        passed = []
        while (worker := self.first(now)) in unwanted:
            passed.append(heapq.heappop(self._heap))
        for entry in passed:
            heapq.heappush(self._heap, entry)
        return worker


class Candidates:
    """The workers that can run the tasks of a line."""

    def __init__(
        self,
        workers: Sequence[WorkerCapacity],
        builders: Sequence[WorkerCapacity] = (),
        environment: str = "",
    ) -> None:
        """If the tasks need an `environment`, `workers` have it, and `builders` could make it."""
        self.workers = workers
        self._builders, self._environment = builders, environment
        self._able: dict[int, set[WorkerCapacity]] = {}
        #: The slots of the largest worker.
        self.largest = max((worker.slots for worker in workers), default=0)
        self._positions = {worker: at for at, worker in enumerate(workers)}
        self._by_session = {worker.session: worker for worker in workers}
        self._by_slots: dict[int, _ByLoad] = {}

    def __contains__(self, worker: WorkerCapacity) -> bool:
        return worker in self._positions

    def able(self, slots: int) -> set[WorkerCapacity]:
        """Returns the workers that could run a task with this many slots, now or later."""
        if slots not in self._able:
            key = self._environment
            later = (each for each in self._builders if not each.environments.is_poor_choice(key))
            self._able[slots] = {each for each in (*self.workers, *later) if each.slots >= slots}
        return self._able[slots]

    def pick_preferred(
        self, preference: Preference, slots: int, now: int, holders: Holders = NO_HOLDERS
    ) -> WorkerCapacity | None:
        """As `pick`, for a task that keeps away from some workers."""
        for worker in preference.probes:
            has_room = worker.idle_slots >= slots if slots else worker.waiters < worker.max_waiters
            if has_room and worker in self:
                return worker
        best = self.pick(slots, now, holders, preference.avoided)
        return best or self.pick(slots, now, holders, preference.barred)

    def pick(
        self,
        slots: int,
        now: int,
        holders: Holders = NO_HOLDERS,
        unwanted: Collection[WorkerCapacity] = (),
    ) -> WorkerCapacity | None:
        """Returns the worker with `slots` free slots that uses the smallest share of its slots; of
        several, the first of the sessions in `holders`, or else the first one. Firm holders with
        idle slots come before all others. Tasks without a slot go to the worker that has the
        fewest."""
        if not slots:
            free = (each for each in self.workers if each.waiters < each.max_waiters)
            wanted = (each for each in free if each not in unwanted)
            return min(wanted, key=lambda each: each.waiters, default=None)
        if slots not in self._by_slots:
            self._by_slots[slots] = _ByLoad(self.workers, slots)
        by_load = self._by_slots[slots]
        best = by_load.first_except(now, unwanted) if unwanted else by_load.first(now)
        for session in holders.sessions:
            holder = self._by_session.get(session)
            if holder in unwanted:
                continue
            if not (best and holder and holder.idle_slots >= slots):
                continue
            if holders.is_firm or _is_as_free(holder, best):
                return holder
        return best

    def without(self, others: Sequence[Candidates]) -> Candidates:
        """Returns those workers that are in none of `others`, for the present step."""
        if not self.workers or self in others:
            return Candidates(())
        group = self.workers[0].group
        taken = [each._positions for each in others if each.workers[0].group == group]
        if not taken:
            return self
        return Candidates([one for one in self.workers if not any(one in each for each in taken)])

    def on_freed(self, worker: WorkerCapacity) -> None:
        if (at := self._positions.get(worker)) is not None:
            for heap in self._by_slots.values():
                heap.add(at)


def _is_as_free(worker: WorkerCapacity, other: WorkerCapacity) -> bool:
    return worker.busy_slots * other.slots <= other.busy_slots * worker.slots


class CandidateCache:
    """Keeps the candidates of each line from one step to the next. Its owner calls `clear` when a
    worker comes or goes, or changes which tasks it takes."""

    def __init__(self, workers: Mapping[int, WorkerCapacity]) -> None:
        self._workers = workers
        self.known: dict[PartialLine, Candidates] = {}

    def clear(self) -> None:
        self.known.clear()

    def on_freed(self, worker: WorkerCapacity) -> None:
        for candidates in self.known.values():
            candidates.on_freed(worker)

    def of(self, line: str | PartialLine) -> Candidates:
        if isinstance(line, str):
            line = PartialLine(line, "", False)
        elif line.spark:  # These follow the replicas of a service.
            return Candidates(able_workers(self._workers.values(), line))
        else:
            line = line._replace(environment="", claims=(), owner="", detour=())
        if line not in self.known:
            self.known[line] = Candidates(able_workers(self._workers.values(), line))
        return self.known[line]


def place_group(
    queue: ReadyQueue,
    group: str | PartialLine,
    workers: Candidates,
    avoidance: Avoidance,
    limit: int,
    now: int,
) -> list[tuple[WorkerCapacity, ReadyTask]]:
    """Takes at most `limit` tasks from the front of a group's queue while they fit on its workers.

    The order is strict. If the first task has to wait for slots, the tasks behind it wait too;
    otherwise smaller tasks could delay it forever. A task that needs more slots than any worker of
    the group has is skipped and stays in the queue. So is a task without a slot, because the
    others of its kind may be waiting for the tasks behind it."""
    placed: list[tuple[WorkerCapacity, ReadyTask]] = []
    skipped: list[ReadyTask] = []
    while len(placed) < limit and (task := queue.peek(group)) is not None:
        if task.slots > workers.largest:
            skipped.append(queue.set_aside(group))
            continue
        holders = queue.inputs.holders(task)
        worker = workers.pick(task.slots, now, holders)
        if worker is not None and avoidance.concerns(task):
            preference = avoidance.preference(task, workers.able(task.slots))
            worker = workers.pick_preferred(preference, task.slots, now, holders)
            if worker is not None:
                avoidance.on_placed(task, worker)
            elif avoidance.step_aside(queue, task, preference):
                continue
        if worker is None and not task.slots:
            skipped.append(queue.set_aside(group))
            continue
        if worker is None:
            break
        queue.take(task)
        worker.reserve(task)
        placed.append((worker, task))
    for task in skipped:
        queue.put_back(task)
    return placed
