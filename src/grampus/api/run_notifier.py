"""Wakes the streams of a run when a commit has changed the run.

Rule: a stream has no queue of events. When it is woken, it reads pages from the ledger at the speed
of its client. So a slow client needs no memory, and no event is lost or sent twice.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager

from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.errors import GrampusError
from grampus.ledger.access.events import AccessChanged
from grampus.ledger.runs.events import Event

#: Read barrier, see `Backend.barrier`; None if the client accepts outdated data.
Barrier = Callable[[], Awaitable[None]] | None

#: Without events, a stream sends a comment at this interval, so that both sides notice a lost
#: connection.
HEARTBEAT_INTERVAL_S = 15.0
#: Without events, a stream checks at this interval whether its server still has a majority. Without
#: a majority, the server gets no new events.
PROBE_INTERVAL_S = 5.0
#: Maximum number of open streams.
MAX_STREAMS = 256


class RunWaiter:
    """Lets one stream wait for changes of its run."""

    def __init__(
        self,
        facts: tuple[type[Event], ...],
        has_elements: bool,
        topics: frozenset[str] | None = None,
    ) -> None:
        self._woken = asyncio.Event()
        #: False if events of the elements of a `map` do not wake the stream, because they are not
        #: stored.
        self.has_elements = has_elements
        #: Types of events that wake the stream.
        self.facts = facts
        #: Only events of these topics wake the stream; None for streams of other events.
        self.topics = topics
        #: True if the server is stopping and the stream must end.
        self.closed = False

    def is_woken_by(self, fact: Event) -> bool:
        return (
            isinstance(fact, self.facts)
            and (self.has_elements or getattr(fact, "index", 0) < FIRST_ELEMENT)
            and (self.topics is None or getattr(fact, "topic", "") in self.topics)
        )

    def wake(self) -> None:
        self._woken.set()

    def clear(self) -> None:
        """Resets the waiter. Call it before reading the ledger, so that a change during the read
        wakes the stream again."""
        self._woken.clear()

    def consume(self) -> bool:
        """Returns True if the stream was woken, and resets the waiter."""
        was_woken = self._woken.is_set()
        self._woken.clear()
        return was_woken

    async def sleep(self, least: float, most: float) -> None:
        """Sleeps for `least` seconds, then until woken, but at most for `most` seconds in total."""
        await asyncio.sleep(least)
        await self.wait(most - least)

    async def wait(self, seconds: float) -> bool:
        """Waits until woken. Returns False if that does not happen within `seconds`. Does not reset
        the waiter."""
        try:
            async with asyncio.timeout(seconds):
                await self._woken.wait()
        except TimeoutError:
            return False
        return True


class RunNotifier:
    """Wakes the streams of each run that a commit has changed.

    The node subscribes `on_commit` to its replica. Streams wait inside `watch`."""

    def __init__(self) -> None:
        self._waiters: dict[str, set[RunWaiter]] = {}
        self._closed = False
        self._drivers = 0
        #: See `last_change`.
        self._last_change: int | None = None
        #: How many changes of users, grants and tokens this server has applied since its start.
        self.access_changes = 0

    @property
    def streams(self) -> int:
        return sum(map(len, self._waiters.values())) - self._drivers

    @property
    def has_waiters(self) -> bool:
        return bool(self._waiters)

    @property
    def is_closed(self) -> bool:
        """True if the server is stopping, so that streams end immediately."""
        return self._closed

    def on_commit(self, index: int, facts: Sequence[object]) -> None:
        """Wakes the streams of the runs to which `facts` belong. Runs for every commit, so a run
        without streams costs only one lookup."""
        for fact in facts:
            if isinstance(fact, Event):
                self._last_change = index
                self.access_changes += isinstance(fact, AccessChanged)
                for waiter in self._waiters.get(fact.run, ()):
                    if waiter.is_woken_by(fact):
                        waiter.wake()

    def last_change(self, applied: int) -> int:
        """Returns the index of the last log entry that changed workflows, runs, schedules or worker
        sessions, as each such change has an event. Entries that only change keys do not count: the
        nodes of a cluster write their heartbeats every few seconds.

        Before the first such change since the start of this server, it returns `applied`, the
        applied index at the first call."""
        if self._last_change is None:
            self._last_change = applied
        return self._last_change

    def close(self) -> None:
        """Ends all streams. Later ones end immediately."""
        self._closed = True
        for waiters in self._waiters.values():
            for waiter in waiters:
                waiter.closed = True
                waiter.wake()

    @contextmanager
    def watch(
        self,
        run: str,
        facts: tuple[type[Event], ...] = (Event,),
        *,
        has_elements: bool = True,
        topics: frozenset[str] | None = None,
        is_stream: bool = True,
    ) -> Iterator[RunWaiter]:
        """Registers a stream until the `with` block ends. Events of these types wake it. `run` is
        "" for events that belong to no run. `has_elements`, `topics`: see `RunWaiter`. The drivers
        of dynamic runs don't count as streams, because the scheduler limits them."""
        waiter = RunWaiter(facts, has_elements, topics)
        waiter.closed = self._closed
        waiters = self._waiters.setdefault(run, set())
        waiters.add(waiter)
        self._drivers += not is_stream
        try:
            yield waiter
        finally:
            waiters.discard(waiter)
            self._drivers -= not is_stream
            if not waiters and self._waiters.get(run) is waiters:
                del self._waiters[run]


async def has_lost_majority(barrier: Barrier) -> bool:
    """Returns True if the read barrier fails. Then the stream must end, so that the client
    continues at another server."""
    if barrier is None:
        return False
    try:
        await barrier()
    except GrampusError:
        return True
    return False
