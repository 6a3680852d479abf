"""Places the tasks of all lines one by one: endpoints first, then by priority, share, turn and age.

A task that waits for a slot gets the next one on the workers that can run it. `booking.booked_walk`
decides for endpoints and booked tasks. Each task that needs a place in a pool is in a line of that
pool, so while it waits for one, it delays no other task of its group.

A task needs a slot and a place at the same time. If both are scarce, other tasks could always take
one of them before the other is free. So once a task could have had a slot, but no place was free,
the next free place is kept for it. Other tasks that wait for a slot keep no place.

A task with several pools takes all its places at once, and holds none while it waits. Places are
kept for it only in the pools that it has found full, so its other pools stay in use. Kept places
hold back only tasks that come later in the order, so no two tasks wait for each other.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Mapping, Sequence

from grampus.domain.airflow.waiting import is_holding
from grampus.domain.workflow import PoolClaim
from grampus.scheduler.core.booking.booked_placement import BookedPlacement
from grampus.scheduler.core.booking.selection import first_cohort
from grampus.scheduler.core.inputs import BookedLine, PartialLine, ReadyTask
from grampus.scheduler.core.placement.avoidance import Avoidance, Preference
from grampus.scheduler.core.placement.candidates import Candidates
from grampus.scheduler.core.placement.environment_placement import (
    forget_failures,
    request_environment,
    with_environment,
)
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.placement.pools import Pools
from grampus.scheduler.core.placement.teams import Account, Teams
from grampus.scheduler.core.ready_queue import Key, Line, Rank, ReadyQueue

#: Lines with the workers that can run their tasks now.
AbleWorkers = Mapping[str | PartialLine, Candidates]
Placed = list[tuple[WorkerCapacity, ReadyTask]]


class Walk:
    """One walk. It reserves the slots, bookings and places of the tasks that it starts."""

    def __init__(
        self,
        queue: ReadyQueue,
        pools: Pools,
        teams: Teams,
        booked: BookedPlacement,
        avoidance: Avoidance,
        now: int,
    ) -> None:
        self._queue, self._pools, self._placement, self._now = queue, pools, booked, now
        self._avoidance = avoidance
        self._booked = booked.begin_walk(now)
        self._booked.is_blocked = lambda worker: any(worker in each for each in self._held)
        self._placed: Placed = []
        self._teams, self._is_shared = teams, queue.is_shared()
        teams.kept_for = {}
        #: What tasks will use of their quotas as soon as their room is ready.
        self._promised = Counter[Account]()
        #: Tasks that stay in the queue, but let the next one of their line try.
        self._aside: list[ReadyTask] = []
        #: Workers on which a task waits for slots, and what they leave of the workers of a line.
        self._held: list[Candidates] = []
        self._left: dict[Candidates, Candidates] = {}
        #: Places that are kept for tasks: in total, and for each.
        self._kept = Counter[str]()
        self._overtaken: dict[Key, tuple[PoolClaim, ...]] = {}
        #: The first task of each group that waits for room.
        self._first_waiting: dict[str, ReadyTask] = {}

    def place(
        self, able: AbleWorkers, booked: Sequence[BookedLine], limit: int
    ) -> tuple[Placed, Placed]:
        """Takes at most `limit` tasks from the queue. Also returns which workers are asked to make
        an environment, each with a task that needs it."""
        having: dict[str | PartialLine, Candidates] = {}
        needy: list[PartialLine] = []
        for line, workers in able.items():
            if isinstance(line, str):
                having[line] = workers
            elif self._has_pools(line):
                having[line] = workers
                if line.environment:
                    forget_failures(self._queue, line, workers.workers)
                    ready = with_environment(workers.workers, line.environment)
                    having[line] = Candidates(ready, workers.workers, line.environment)
                    needy.append(line)
        lines: list[Line] = [line for line, workers in having.items() if workers.workers]
        lines += [line for line in booked if self._has_pools(line.workers)]
        self._walk(lines, having, limit)
        if self._teams.shares is not None:
            first = self._first_waiting.values() if self._is_shared else ()
            self._teams.shares.reserve(first, list(self._queue.first_tasks()))
        self._placement.end_walk(self._booked)
        asked = self._booked.asked
        for line in needy:
            asked += request_environment(
                self._queue,
                line,
                able[line].workers,
                having[line].workers,
                self._avoidance,
                self._now,
            )
        return self._placed, asked

    def _has_pools(self, line: PartialLine) -> bool:
        """Returns True if its pools have as many places in total as each task needs."""
        return not any(map(self._pools.is_too_large, line.claims))

    def _walk(self, lines: list[Line], able: AbleWorkers, limit: int) -> None:
        queue, kept = self._queue, self._placement.kept_room.current(self._now)
        # Room is kept only against the tasks behind its owner, so it has a place in the order too.
        order = [
            ((*queue.rank(task, self._is_shared)[:4], 0), ~number)
            for number, (task, _) in enumerate(kept)
        ]
        order += [(at, n) for n, line in enumerate(lines) if (at := self._position(line))]
        heapq.heapify(order)
        while order and len(self._placed) < limit:
            rank, number = heapq.heappop(order)
            if number < 0:
                self._booked.keep(*kept[~number])
                continue
            line = lines[number]
            task = queue.peek(line)
            assert task is not None
            if self._is_shared and queue.rank(task, True) > rank:
                goes_on = True  # Its owner has had a turn in another line.
            elif task.owner in self._teams.quotas and not self._is_within_quota(line, task):
                goes_on = self._skip_if_too_large(line, task)
            elif isinstance(line, BookedLine):
                goes_on = self._place_booked(line, task)
            else:
                goes_on = self._place_plain(line, task, able[line])
            if goes_on and (position := self._position(line)):
                heapq.heappush(order, (position, number))
        for task in self._aside:
            queue.put_back(task)
        if order:
            self._placement.walk_again()
        # If the walk has ended early, because of `limit`, places stay kept for all earlier tasks.
        self._pools.kept = (self._pools.kept if order else {}) | self._overtaken

    def _position(self, line: Line) -> Rank | None:
        task = self._queue.peek(line)
        return None if task is None else self._queue.rank(task, self._is_shared)

    def _is_within_quota(self, line: Line, task: ReadyTask) -> bool:
        """The first task that waits for a quota keeps the rest of it, or smaller tasks of its team
        could delay it forever. It keeps nothing that other teams could use."""
        teams = self._teams
        lacking = [
            each
            for each in teams.charges(task)
            if each.account in teams.kept_for or not teams.fits(each, self._promised[each.account])
        ]
        if not lacking:
            return True
        is_possible = all(each.amount <= each.limit for each in lacking) and (
            not isinstance(line, BookedLine)
            or len(self._placement.index.of(line).lacks) >= line.needs.nodes
        )
        if is_possible and not self._lacking(task):
            for each in lacking:
                teams.kept_for.setdefault(each.account, task)
        return False

    def _skip_if_too_large(self, line: Line, task: ReadyTask) -> bool:
        """Returns True if the task exceeds a whole quota, but the next one of its line may not."""
        charges = self._teams.charges(task)
        if isinstance(line, BookedLine) or not any(0 < c.limit < c.amount for c in charges):
            return False
        self._aside.append(self._queue.set_aside(line))
        return True

    def _place_plain(self, line: str | PartialLine, task: ReadyTask, workers: Candidates) -> bool:
        """Returns True if the next task of the line may try."""
        if task.slots > workers.largest or not (task.slots or workers.pick(0, self._now)):
            if is_holding(task.priority):
                self._kept.update({claim.pool: claim.places for claim in task.claims})
            self._aside.append(self._queue.set_aside(line))
            return True
        if workers not in self._left:
            self._left[workers] = workers.without(self._held)
        left = self._left[workers] if task.slots else workers
        holders = self._queue.inputs.holders(task)
        worker, lacking = left.pick(task.slots, self._now, holders), self._lacking(task)
        if worker is not None and not lacking and self._avoidance.concerns(task):
            preference = self._avoidance.preference(task, workers.able(task.slots))
            worker = left.pick_preferred(preference, task.slots, self._now, holders)
            if worker is None:
                if self._avoidance.step_aside(self._queue, task, preference):
                    return True
                workers = Candidates([w for w in workers.workers if w not in preference.barred])
        if worker is not None and task.slots and self._pools.has_rate(task.claims):
            # Attempts that queue on a worker could start together later.
            worker = worker if worker.idle_slots >= task.slots else None
        if worker is not None and not lacking:
            worker.reserve(task)
            self._start(task, [(worker, task)])
            return True
        if not lacking and workers.workers and workers not in self._held:
            self._first_waiting.setdefault(task.group, task)
            self._held.append(workers)
            self._left.clear()
        self._keep_places(task, () if worker is None else lacking)
        return False

    def _place_booked(self, line: BookedLine, task: ReadyTask) -> bool:
        """Returns True if the next task of the line may try. A task that lacks places in a pool
        reserves nothing, and preempts nothing."""
        workers, lacking = self._booked.find(line, task), self._lacking(task)
        barred = frozenset[WorkerCapacity]()
        if not lacking and (preference := self._booked_preference(line, task)):
            barred = preference.barred & preference.suspects
            fallback = workers
            if fallback and not (workers := self._booked.find_preferred(line, task, preference)):
                if not barred:
                    self._avoidance.on_waiting(task)
                    self._booked.wait_briefly(line, task, fallback, preference.barred)
                    self._promise(line, task)
                    return True
                if self._avoidance.step_aside(self._queue, task, preference):
                    return True
        elif len(workers) == 1 and task.endpoint is None:
            if (holders := self._queue.inputs.holders(task)).sessions:
                workers = [self._booked.prefer_holder(line, task, workers[0], holders)]
        if workers and not lacking:
            self._start(task, self._booked.start(line, task, workers))
            return True
        self._keep_places(task, lacking if workers else ())
        if not lacking and len(self._placement.index.of(line).lacks) >= line.needs.nodes:
            self._first_waiting.setdefault(task.group, task)
        if lacking or not self._booked.wait(line, task, barred):
            return False
        self._promise(line, task)
        return True

    def _booked_preference(self, line: BookedLine, task: ReadyTask) -> Preference | None:
        """Returns None also if the preference would leave a gang too few workers that suit it."""
        if not self._avoidance.concerns(task):
            return None
        able = self._booked.able(line)
        preference = self._avoidance.preference(task, able)
        others = (worker for worker in able if worker not in preference.avoided)
        return preference if first_cohort(others, line.needs) else None

    def _promise(self, line: BookedLine, task: ReadyTask) -> None:
        """Sets aside a task whose room is certain."""
        # Otherwise more attempts would be preempted than the pools and the quota let start.
        self._promised.update({each.account: each.amount for each in self._teams.charges(task)})
        kept = self._overtaken.get((task.run, task.index), ())
        self._kept.update({c.pool: c.places for c in task.claims if c not in kept})
        self._aside.append(self._queue.set_aside(line))

    def _start(self, task: ReadyTask, members: Placed) -> None:
        self._queue.take(task)
        for worker, member in members:
            self._avoidance.on_placed(task, worker)
            self._teams.count(member)
            if self._teams.shares is not None:
                self._teams.shares.add(member, worker.group)
        self._pools.take(task.claims)
        self._pools.count_start(task.claims)
        self._placed += members

    def _lacking(self, task: ReadyTask) -> list[PoolClaim]:
        return [c for c in task.claims if not self._pools.has_room(c, self._kept[c.pool])]

    def _keep_places(self, task: ReadyTask, lacking: Sequence[PoolClaim]) -> None:
        key = task.run, task.index
        if missed := (*self._pools.kept.get(key, ()), *lacking):
            self._overtaken[key] = tuple(dict.fromkeys(missed))
            self._kept.update({claim.pool: claim.places for claim in missed})
