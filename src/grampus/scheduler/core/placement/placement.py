"""Counts the slots of workers, and decides which workers can run the tasks of a line."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping

from grampus.domain.airflow.waiting import max_waiters
from grampus.domain.flow.elements import FIRST_ELEMENT, task_index
from grampus.scheduler.core.inputs import HomeFound, LiveAttempt, PartialLine, ReadyTask
from grampus.scheduler.core.placement.bookings import Bookings
from grampus.scheduler.core.placement.worker_environments import WorkerEnvironments

#: The attempts of a worker count as short if their average duration is below this, in ms. For them
#: the latency of an assignment matters, so the worker gets attempts before it has free slots.
SHORT_ATTEMPT_MS = 50
#: Below this average, in ms, a worker gets this many such attempts per slot instead of one. Their
#: messages and commits are then batched, which costs much less per attempt.
VERY_SHORT_ATTEMPT_MS, MAX_AHEAD_PER_SLOT = 15, 7
#: Below this average, in ms, a worker that has got only elements of one list for a while gets this
#: many per slot, but at most MAX_ELEMENTS_AHEAD, for which its queue has room.
TINY_ATTEMPT_MS, ELEMENTS_AHEAD_PER_SLOT, MAX_ELEMENTS_AHEAD = 5, 31, 512
#: If the oldest attempt of a worker runs for longer than this, in ms, no attempt counts as short.
MAX_SHORT_AGE_MS = 200


class WorkerCapacity:
    """The slots of a worker, and how many of them are used or reserved.

    While its attempts are short, a worker also gets attempts that wait there for a free slot: as
    many as it has slots, or `MAX_AHEAD_PER_SLOT` times as many. A single long attempt ends this,
    because tasks behind it would start earlier on another worker. Endpoints do not count."""

    def __init__(
        self,
        session: int,
        name: str,
        group: str,
        slots: int,
        next_n: int,
        bookings: Bookings | None = None,
    ) -> None:
        self.session = session
        self.name = name
        self.group = group
        self.slots = slots
        self.next_n = next_n
        self.busy_slots = 0
        #: How many drivers of dynamic runs it has, by their level of nesting.
        self.drivers = Counter[int]()
        #: How many Airflow tasks without a slot it has.
        self.waiters = 0
        #: Called when it may have more free slots than before.
        self.on_freed: Callable[[WorkerCapacity], None] = lambda worker: None
        #: Called when its bookings have changed, or slots that a booked task waits for.
        self.on_booked: Callable[[WorkerCapacity], None] = lambda worker: None
        self.bookings = bookings or Bookings(0, 0, 0)
        #: The next free slots, which are kept for booked tasks that lack nothing else.
        self.kept_slots = 0
        self.connected = False
        #: True if the ledger has marked it as unreachable.
        self.silent = False
        #: Wall time in ms since which the worker is not connected, as far as this leader knows.
        self.unreachable_since: int | None = None
        #: Why the worker cannot start attempts, or "".
        self.trouble = ""
        #: Numbers of attempts that survive SIGKILL. They keep their slots.
        self.stuck: frozenset[int] = frozenset()
        #: Slots of such attempts that have ended in the ledger. They are part of `busy_slots`.
        self.held_slots = 0
        #: True if it cannot run notebook servers and interpreters.
        self.lacks_jupyter = False
        self.isolates_fully = False
        #: The newest apply version whose definitions it knows.
        self.definitions = 0
        #: True until the successes that it had at its registration are committed. It gets no
        #: attempts meanwhile, because they may be for the very tasks that it has finished.
        self.has_results = False
        self.environments = WorkerEnvironments()
        #: Where the homes of Airflow projects are. All workers share this table.
        self.homes: Mapping[str, HomeFound] = {}
        #: What attempts wait for before they start, by number. See `protocol.Load`.
        self.preparing: dict[int, str] = {}
        #: `Load.unreached`
        self.unreached: dict[int, str] = {}
        #: True if a user is draining the worker: it gets no new attempts.
        self.draining = False
        #: Wall time in ms at which its live attempts were started, by number, the oldest first.
        #: Endpoints are left out, because they use no slots.
        self._started_at: dict[int, int] = {}
        #: Moving average of the duration of its attempts, in ms. It starts with a long duration.
        self._average_ms = 10 * SHORT_ATTEMPT_MS
        #: Run and index of the `map` whose elements it got last, and how many of them in a row.
        self._list: tuple[str, int] | None = None
        self._elements_in_a_row = 0

    def on_attempt_started(self, n: int, at: int) -> None:
        self._started_at[n] = at

    def on_attempt_finished(self, n: int, at: int, measured: int | None = None) -> None:
        """`measured` is its duration in ms according to the worker."""
        live = len(self._started_at)
        born = self._started_at.pop(n, None)
        if born is not None:
            # Part of this time it waited for a slot, so the time is scaled by the share of attempts
            # that had one.
            took = max(at - born, 0) * self.slots // max(self.slots, live)
            # This includes messages and commits, which assigning ahead is meant to hide. If it is
            # long, the worker had more to do than it has measured, such as fetching inputs.
            if measured is not None and took < MAX_SHORT_AGE_MS:
                took = min(took, measured)
            self._average_ms += (min(took, 10 * SHORT_ATTEMPT_MS) - self._average_ms) // 8
        self.on_freed(self)

    def slots_ahead(self, now: int) -> int:
        """Returns how many slots may be used beyond those that the worker has."""
        if self.held_slots:
            return 0
        oldest = next(iter(self._started_at.values()), now)
        # The age is negative after the clock was set back. Then it is unknown.
        if self._average_ms >= SHORT_ATTEMPT_MS or not 0 <= now - oldest < MAX_SHORT_AGE_MS:
            return 0
        if self._average_ms >= VERY_SHORT_ATTEMPT_MS:
            return self.slots
        ahead = self.slots * MAX_AHEAD_PER_SLOT
        # With so many in a row, the average is that of this list.
        if self._average_ms < TINY_ATTEMPT_MS and self._elements_in_a_row > 2 * ahead:
            return max(ahead, min(self.slots * ELEMENTS_AHEAD_PER_SLOT, MAX_ELEMENTS_AHEAD))
        return ahead

    def reserve(self, work: ReadyTask | LiveAttempt) -> None:
        """Reserves the slots of an attempt, and what it books."""
        self.busy_slots += work.slots
        self.waiters += is_waiter(work)
        if work.depth:
            self.drivers[work.depth] += 1
        if work.endpoint is not None or work.needs is not None:
            self.bookings.book(work)
            self.on_booked(self)
        elif isinstance(work, ReadyTask):
            counts = work.index >= FIRST_ELEMENT
            before, self._list = self._list, (work.run, task_index(work.index)) if counts else None
            is_same = counts and before == self._list
            self._elements_in_a_row = self._elements_in_a_row + 1 if is_same else 0

    def release(self, work: ReadyTask | LiveAttempt) -> None:
        self.busy_slots -= work.slots
        self.waiters -= is_waiter(work)
        if work.depth:
            self.drivers[work.depth] -= 1
        if work.endpoint is not None or work.needs is not None:
            self.bookings.book(work, -1)
            self.on_booked(self)
        elif self.kept_slots:
            self.on_booked(self)
        self.on_freed(self)

    def hold(self, slots: int) -> None:
        """Sets `held_slots`."""
        self.busy_slots += slots - self.held_slots
        self.held_slots = slots
        self.on_freed(self)

    def has_home(self, name: str) -> bool:
        home, offer = self.homes.get(name), self.bookings.offer
        return bool(home and home.disk and home.disk in (offer.folder, offer.data_folder))

    @property
    def max_waiters(self) -> int:
        return max_waiters(self.slots, self.bookings.memory)

    @property
    def is_available(self) -> bool:
        """Returns True if the worker may get new attempts."""
        return self.connected and not (self.trouble or self.draining or self.has_results)

    @property
    def counts(self) -> bool:
        """Returns True if waiting tasks can count on it: it is available, or will be in seconds."""
        return (self.connected or not self.silent) and not (self.trouble or self.draining)

    @property
    def idle_slots(self) -> int:
        """The slots in which an attempt would start at once."""
        return self.slots - self.busy_slots - self.kept_slots

    def free_slots(self, now: int) -> int:
        if self.kept_slots:
            return self.idle_slots
        return self.slots + self.slots_ahead(now) - self.busy_slots


def is_waiter(work: ReadyTask | LiveAttempt) -> bool:
    """Returns True if it has no slot, but is neither an endpoint nor a driver."""
    if work.slots or work.depth or work.endpoint is not None:
        return False
    return not (isinstance(work, LiveAttempt) and work.is_kept)


def able_workers(workers: Iterable[WorkerCapacity], line: PartialLine) -> list[WorkerCapacity]:
    """Returns those of all `workers` that can run the tasks of this line, and take tasks now."""
    group = [worker for worker in workers if worker.group == line.group]
    return suitable_workers((worker for worker in group if worker.is_available), group, line)


def suitable_workers(
    workers: Iterable[WorkerCapacity], group: list[WorkerCapacity], line: PartialLine
) -> list[WorkerCapacity]:
    """Returns those of `workers`, which belong to `group`, that can run the tasks of this line."""
    able = with_definitions(workers, line.definitions)
    if line.spark:
        able = [worker for worker in able if worker.bookings.newest_replica(line.spark) > 0]
    if line.home:
        able = [worker for worker in able if worker.has_home(line.home)]
    if line.needs_isolation:
        able = [worker for worker in able if worker.isolates_fully]
    return with_jupyter(able, group) if line.needs_jupyter else able


def with_definitions(workers: Iterable[WorkerCapacity], version: int) -> list[WorkerCapacity]:
    """Returns those of `workers` that know the definitions of an apply version."""
    return [worker for worker in workers if worker.definitions >= version]


def with_jupyter(
    workers: list[WorkerCapacity], group: list[WorkerCapacity]
) -> list[WorkerCapacity]:
    """Returns those of `workers` that can run notebooks. If no worker of the `group` can, returns
    all, because the attempt then fails with an error that names the missing packages."""
    if all(worker.lacks_jupyter for worker in group):
        return workers
    return [worker for worker in workers if not worker.lacks_jupyter]
