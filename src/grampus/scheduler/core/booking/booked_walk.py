"""Decides for each endpoint and booked task of one walk where it starts, or what it does instead.

`booking.walk` presents the tasks in their order. A task that cannot start tries, in this order:

1. If it fits but for its environment, it has that made, and holds the room.
2. If it fits without the attempts that are ending and those that it may preempt, it preempts as few
   as it needs, and holds the room.
3. If it lacks only slots, it keeps the next free ones on all workers where it fits.
4. It reserves room where least is missing, unless one of its workers has a reservation of its kind.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from functools import partial

from msgspec.structs import replace

from grampus.domain.flow.elements import element_index
from grampus.domain.resources.booking import WHOLE_GPU
from grampus.scheduler.core.booking.giving_way import (
    LAST,
    Yielder,
    find_victims,
    gives_way,
    may_preempt,
    without,
)
from grampus.scheduler.core.booking.holds import Hold, Holds, Why
from grampus.scheduler.core.booking.kept_room import Left
from grampus.scheduler.core.booking.room_index import RoomIndex
from grampus.scheduler.core.booking.selection import Rank, Ranking, first_cohort
from grampus.scheduler.core.booking.spread import pick_worker
from grampus.scheduler.core.input_locations import Holders
from grampus.scheduler.core.inputs import BookedLine, LiveAttempt, ReadyTask
from grampus.scheduler.core.placement.avoidance import Preference
from grampus.scheduler.core.placement.bookings import Used
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.ready_queue import Key

Placed = list[tuple[WorkerCapacity, ReadyTask]]
#: Workers that a task keeps away from.
Barred = frozenset[WorkerCapacity]
#: Maximum number of tasks that get a hold by the first two rules in one walk.
MAX_PROMISES = 256


class BookedWalk:
    def __init__(self, index: RoomIndex, preempted: dict[Key, None], now: int) -> None:
        """The walk adds the tasks that it preempts to `preempted`."""
        self._index, self._preempted, self._now = index, preempted, now
        self.holds = Holds()
        #: Returns True for a worker on which a task without bookings waits for slots.
        self.is_blocked: Callable[[WorkerCapacity], bool] = lambda worker: False
        #: Attempts to preempt, each with the task for which it gives way.
        self.victims: list[tuple[LiveAttempt, ReadyTask]] = []
        #: Workers that are asked to make the environment of a task.
        self.asked: Placed = []
        #: Workers whose `kept_slots` it has raised.
        self.keeping: dict[WorkerCapacity, None] = {}
        self._touched: list[WorkerCapacity] = []
        self._rankings: dict[tuple[BookedLine, str, Barred], Ranking] = {}
        self._reserved: dict[str, set[WorkerCapacity]] = {}
        self._promises = 0
        #: Slots that tasks will take when their environment is made.
        self._awaited: Counter[WorkerCapacity] = Counter()
        self._enough: dict[BookedLine, tuple[bool, bool]] = {}
        self._last = max((each.last for each in index.yielders.values()), default=None)

    def find(self, line: BookedLine, task: ReadyTask) -> list[WorkerCapacity]:
        """Returns the workers on which the members of the task can start now, or []."""
        room = self._index.of(line)
        if line.workers.environment and task.retrying:
            for worker in room.lacks:
                worker.environments.forget_failure(line.workers.environment, task.due)
            self._enough.pop(line, None)
        if not room.roomy:
            return []
        rank = partial(self._rank_now, line, task)
        if task.endpoint is not None:
            return _pick_for_endpoint(line, task, room.roomy, rank)
        return self._best(line, "now", room.roomy, rank, frozenset())

    def prefer_holder(
        self, line: BookedLine, task: ReadyTask, best: WorkerCapacity, holders: Holders
    ) -> WorkerCapacity:
        """Returns a worker that has the task's data and is as good as `best`, or else that one. A
        dataset outweighs the load, but never the packing of GPUs."""
        roomy = self._index.of(line).roomy
        compared = slice(1 if holders.is_firm and not line.needs.gpu else None)
        best_rank = (self._rank_now(line, task, best) or ())[compared]
        for session in holders.sessions:
            if (holder := self._index.worker(session)) is not None and holder in roomy:
                rank = self._rank_now(line, task, holder)
                if rank is not None and rank[compared] == best_rank:
                    return holder
        return best

    def able(self, line: BookedLine) -> Collection[WorkerCapacity]:
        """Returns the workers that could run the tasks of the line, now or later."""
        workers = self._index.of(line).lacks
        if not line.workers.environment:
            return workers
        return dict.fromkeys(w for w in workers if self._environment_cost(line, w) is not None)

    def find_preferred(
        self, line: BookedLine, task: ReadyTask, preference: Preference
    ) -> list[WorkerCapacity]:
        """As `find`, for a task that keeps away from some workers."""
        roomy, rank = self._index.of(line).roomy, partial(self._rank_now, line, task)
        if task.endpoint is not None:
            allowed = [each for each in roomy if each not in preference.barred]
            return _pick_for_endpoint(line, task, allowed, rank)
        probes = [each for each in preference.probes if each in roomy and rank(each) is not None]
        best = self._best(line, "now", roomy, rank, preference.avoided)
        return first_cohort([*probes[:1], *best], line.needs) or self._best(
            line, "now", roomy, rank, preference.barred
        )

    def start(self, line: BookedLine, task: ReadyTask, workers: list[WorkerCapacity]) -> Placed:
        """Books the room. Returns each member as a task of its own, in the order of their ranks."""
        placed = []
        for rank, worker in enumerate(workers):
            used = self.holds.used_for(worker, task)
            member = replace(task, gpus=worker.bookings.choose_gpus(line.needs, used, used))
            if rank:
                index = element_index(task.index, rank)
                member = replace(member, index=index, claims=(), endpoint=None)
            worker.reserve(member)
            placed.append((worker, member))
        self._touched += workers
        return placed

    def keep(self, task: ReadyTask, left: Left) -> None:
        for worker, share in left.shares.items():
            self.holds.add(worker, Hold(task, share, "kept"))

    def wait_briefly(
        self, line: BookedLine, task: ReadyTask, fallback: list[WorkerCapacity], barred: Barred
    ) -> None:
        """Holds room on `fallback` for a retry that hopes for other workers, or a long job could
        take that room meanwhile. It preempts nothing."""
        if not self._await_environment(line, task, barred):
            self._keep_slots(line, task, barred)
        for worker in fallback:
            self._hold(line, task, worker, [], "kept")

    def wait(self, line: BookedLine, task: ReadyTask, barred: Barred) -> bool:
        """Prepares the start of a task that does not fit now. Returns True if its room is certain,
        so that the next task of the line can look for its own."""
        if self._promises < MAX_PROMISES and (
            self._await_environment(line, task, barred) or self._preempt(line, task, barred)
        ):
            self._promises += 1
            return True
        self._keep_slots(line, task, barred)
        self._reserve(line, task, barred)
        return False

    # -- ranks ----------------------------------------------------------------------------------

    def _best(
        self,
        line: BookedLine,
        purpose: str,
        workers: dict[WorkerCapacity, None],
        rank: Rank,
        barred: Barred,
    ) -> list[WorkerCapacity]:
        if not workers:
            return []
        ranking = self._rankings.get((line, purpose, barred))
        if ranking is None:
            ranking = self._rankings[line, purpose, barred] = Ranking(workers, self._touched)
        if barred:
            return ranking.best(lambda each: None if each in barred else rank(each), line.needs)
        return ranking.best(rank, line.needs)

    def _rank_now(
        self, line: BookedLine, task: ReadyTask, worker: WorkerCapacity
    ) -> tuple[float, ...] | None:
        if not self._has_slots(line, worker) or not self._has_environment(line, worker):
            return None
        return self._packing(line, task, worker)

    def _has_slots(self, line: BookedLine, worker: WorkerCapacity, taken: int = 0) -> bool:
        if not line.slots:
            return True
        return worker.idle_slots - taken >= line.slots and not self.is_blocked(worker)

    def _packing(
        self, line: BookedLine, task: ReadyTask, worker: WorkerCapacity
    ) -> tuple[float, ...] | None:
        """Ranks a worker that has room. GPUs are packed, so that whole workers stay free for large
        tasks. Other tasks are spread, and keep away from GPUs."""
        bookings, needs = worker.bookings, line.needs
        used = self.holds.used_for(worker, task)
        if not worker.is_available or bookings.lack(line, used):
            return None
        if not needs.gpu:
            return bool(bookings.gpus), worker.busy_slots / worker.slots
        left = len(bookings.gpus) * WHOLE_GPU - sum(used.gpus.values())
        if needs.gpu >= WHOLE_GPU:
            return (left,)
        (uuid,) = bookings.choose_gpus(needs, used, used)
        return -used.gpus.get(uuid, 0), left

    # -- environments ---------------------------------------------------------------------------

    def _environments(self, line: BookedLine) -> tuple[bool, bool]:
        """Returns whether enough workers for one task have its environment, and whether enough have
        it or are making it."""
        if line not in self._enough:
            key, nodes = line.workers.environment, line.needs.nodes
            states = [each.environments for each in self._index.of(line).lacks if each.is_available]
            having = sum(each.has(key) for each in states)
            making = sum(each.making_since(key) is not None for each in states)
            self._enough[line] = having >= nodes, having + making >= nodes
        return self._enough[line]

    def _has_environment(self, line: BookedLine, worker: WorkerCapacity) -> bool:
        """If too few other workers have or make it, a task also starts where it has failed, so that
        it fails with that error."""
        key, known = line.workers.environment, worker.environments
        if not key or known.has(key):
            return True
        return known.has_failed(key) and not self._environments(line)[1]

    def _environment_cost(self, line: BookedLine, worker: WorkerCapacity) -> int | None:
        """Returns 0 if the worker has the environment, 1 if it makes it, 2 if it has to be asked,
        3 if it has failed to make it recently, and None if it is not to be asked."""
        key, known = line.workers.environment, worker.environments
        if self._has_environment(line, worker):
            return 0
        if known.making_since(key) is not None:
            return 1
        if not known.is_poor_choice(key):
            return 2
        return None if known.has_failed(key) or self._environments(line)[0] else 3

    def _request(self, line: BookedLine, task: ReadyTask, workers: list[WorkerCapacity]) -> None:
        key = line.workers.environment
        for worker in workers if key else ():
            if worker.is_available and worker.environments.may_make(key):
                worker.environments.request(key, self._now)
                self.asked.append((worker, task))

    def _await_environment(self, line: BookedLine, task: ReadyTask, barred: Barred) -> bool:
        def rank(worker: WorkerCapacity) -> tuple[float, ...] | None:
            if not self._has_slots(line, worker, self._awaited[worker]):
                return None
            cost, packing = self._environment_cost(line, worker), self._packing(line, task, worker)
            if cost is None or packing is None:
                return None
            # Like a dataset, a model outweighs the load, but never the packing of GPUs.
            at = len(packing) if line.needs.gpu else 1
            return cost, *packing[:at], worker.environments.lacks_model(task.model), *packing[at:]

        if not line.workers.environment:
            return False
        workers = self._best(line, "environment", self._index.of(line).roomy, rank, barred)
        self._request(line, task, workers)
        for worker in workers:
            self._awaited[worker] += line.slots
            self._hold(line, task, worker, [], "environment")
        return bool(workers)

    # -- preemption -----------------------------------------------------------------------------

    def _yielders(self, worker: WorkerCapacity) -> list[Yielder]:
        found = self._index.yielders.get(worker)
        return [
            each._replace(is_ending=True) if each.attempt.key in self._preempted else each
            for each in (found.attempts if found else ())
        ]

    def _preempt(self, line: BookedLine, task: ReadyTask, barred: Barred) -> bool:
        standing = task.standing
        if self._last is None or self._last <= standing:
            return False
        plans: dict[WorkerCapacity, tuple[list[Yielder], list[LiveAttempt]]] = {}

        def rank(worker: WorkerCapacity) -> tuple[float, ...] | None:
            found = self._index.yielders.get(worker)
            if line.needs.nodes == 1 and (found is None or found.last <= standing):
                return None
            if not worker.is_available or (line.slots and self.is_blocked(worker)):
                return None
            yielders = self._yielders(worker)
            gone = [each for each in yielders if each.is_ending or may_preempt(task, each.attempt)]
            victims = find_victims(worker, line, self.holds.used_for(worker, task), gone)
            if victims is None or (cost := self._environment_cost(line, worker)) is None:
                return None
            plans[worker] = gone, victims
            first = victims[0].standing if victims else LAST
            return bool(victims), cost, *(-part for part in first), len(victims)

        workers = self._best(line, "preemption", self._index.of(line).hopeful(), rank, barred)
        self._request(line, task, workers)
        is_ready = all(self._has_environment(line, worker) for worker in workers)
        for worker in workers:
            gone, victims = plans[worker]
            freed = [each for each in gone if each.is_ending or each.attempt in victims]
            self._hold(line, task, worker, freed, "preempting" if is_ready else "environment")
            for victim in victims if is_ready else ():
                if victim.key not in self._preempted:
                    self._preempted[victim.key] = None
                    self.victims.append((victim, task))
            if is_ready:
                self._keep_slots_of(worker, line.slots)
        return bool(workers)

    # -- reservation ----------------------------------------------------------------------------

    def _keep_slots_of(self, worker: WorkerCapacity, slots: int) -> None:
        if slots:
            worker.kept_slots += slots
            self.keeping[worker] = None

    def _keep_slots(self, line: BookedLine, task: ReadyTask, barred: Barred) -> None:
        fitting = [
            worker
            for worker in (self._index.of(line).roomy if line.slots else ())
            if worker.is_available
            and worker not in barred
            and self._has_environment(line, worker)
            and not worker.bookings.lack(line, self.holds.used_for(worker, task))
        ]
        if fitting and first_cohort(fitting, line.needs):
            for worker in fitting:
                self._keep_slots_of(worker, line.slots)

    def _giving_way(self, worker: WorkerCapacity, task: ReadyTask) -> list[Yielder]:
        found = self._index.yielders.get(worker)
        if found is None or (
            found.last <= task.standing
            and not found.has_short
            and self._preempted.keys().isdisjoint(found.keys)
        ):
            return []
        yielders = self._yielders(worker)
        return [each for each in yielders if each.is_ending or gives_way(each.attempt, task)]

    def _reserve(self, line: BookedLine, task: ReadyTask, barred: Barred) -> None:
        kind = "endpoint" if line.kind != "task" else "gpu" if line.needs.gpu else "other"
        lacks, reserved = self._index.of(line).lacks, self._reserved.setdefault(kind, set())
        if barred:
            lacks = {worker: lack for worker, lack in lacks.items() if worker not in barred}
        if not lacks.keys().isdisjoint(reserved):
            return
        changed = {*self._touched, *self.holds.on}
        ranked = []
        for worker, now in lacks.items():
            # What cannot give way counts first, so that lending never moves a reservation.
            later, gone = now, self._giving_way(worker, task)
            if gone or worker in changed:
                used = self.holds.used_for(worker, task)
                now = worker.bookings.lack(line, used)
                later = worker.bookings.lack(line, without(used, gone)) if gone else now
            if (cost := self._environment_cost(line, worker)) is not None:
                ranked.append((later, now, cost, worker.session, worker))
        ranked.sort()
        workers = first_cohort((each[-1] for each in ranked), line.needs)
        is_lent = any(each[0] for each in ranked if each[-1] in workers)
        for worker in workers:
            self._hold(line, task, worker, self._giving_way(worker, task), "reserved", is_lent)
        reserved.update(workers)
        self._request(line, task, workers)

    def _hold(
        self,
        line: BookedLine,
        task: ReadyTask,
        worker: WorkerCapacity,
        gone: list[Yielder],
        why: Why,
        is_lent: bool = False,
    ) -> None:
        """Holds room for a task, if possible that which is free or which `gone` will leave."""
        used: Used = self.holds.used_for(worker, task)
        gpus = worker.bookings.choose_gpus(line.needs, used, without(used, gone))
        share = worker.bookings.share_of(task)._replace(gpus=gpus)
        self.holds.add(worker, Hold(task, share, why, is_lent))
        self._touched.append(worker)


def _pick_for_endpoint(
    line: BookedLine, task: ReadyTask, workers: Collection[WorkerCapacity], rank: Rank
) -> list[WorkerCapacity]:
    assert task.endpoint is not None
    ranks = {each: place for each in workers if (place := rank(each)) is not None}
    if (found := pick_worker(ranks, task.endpoint, task.model)) is None:
        return []
    if line.needs.nodes == 1:
        return [found]
    del ranks[found]  # A kernel with an engine runs there, and its helpers run on the others.
    return first_cohort([found, *sorted(ranks, key=ranks.__getitem__)], line.needs)
