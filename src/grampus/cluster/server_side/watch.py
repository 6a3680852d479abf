"""Distributes committed changes of keys to all watches.

A watch has a position, which is a revision, and no queue. The newest changes are kept in memory
once for all watches, within limits; a watch that is further behind reads the history in the ledger.
So a slow client costs one page at most, and misses no change. It gets Compacted when the
history does not reach back to its position. Revisions are delivered whole and in order.

`watch_next` waits for the next change only and needs no task. All such watches of one range share
one check of each commit, and one answer.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections import OrderedDict
from collections.abc import AsyncGenerator, Callable, Sequence
from functools import partial

from grampus.cluster.server_side.range_index import Range, RangeIndex
from grampus.consensus.interfaces import Stopped
from grampus.errors import GrampusError, Lagging, Overloaded
from grampus.ledger.keys.queries import HISTORY_PAGE_BYTES, MAX_HISTORY_REVISIONS, HistoryPage
from grampus.ledger.keys.reader_pool import KeyReaders
from grampus.ledger.keys.values import KeyChange, KeysChanged

#: Limits of the changes in memory: revisions and bytes. Beyond them the older half is dropped.
MAX_RECENT_CHANGES = 8_192
MAX_RECENT_BYTES = 16 * 1024 * 1024
#: Over HTTP and at the node port together.
MAX_WATCHERS = 8_192
#: How many watches are woken before other tasks of the event loop get a turn.
WAKES_PER_TURN = 32
#: Seconds without a change after which a watch reports the revision that it has reached.
IDLE_INTERVAL_S = 15.0


#: A function that is called once, with the changes or an error.
OnResult = Callable[[HistoryPage | GrampusError], None]


class PendingWatch:
    """A watch for the next change in a range, from the present revision on."""

    __slots__ = ("keys", "on_result", "timer")

    def __init__(self, keys: Range, on_result: OnResult) -> None:
        self.keys = keys
        self.on_result = on_result
        self.timer: asyncio.TimerHandle | None = None


class Watcher:
    """The position of a continuous watch."""

    def __init__(self, keys: Range, at: int, wake: Callable[[], None]) -> None:
        self.keys = keys
        #: Everything up to this revision was delivered, or is not in the range.
        self.revision = at
        #: True if there may be changes beyond `revision`.
        self.may_have_changes = True
        #: Is called when `may_have_changes` has become True, or the hub closed. Must not raise.
        self.wake = wake

    def skip_to(self, revision: int) -> None:
        """Passes over the commits that haven't touched its range."""
        if not self.may_have_changes:
            self.revision = max(self.revision, revision)


class WatchHub:
    """All watches of a server. Subscribe `on_commit` to the replica, then call `start`."""

    def __init__(self, reads: KeyReaders) -> None:
        self._reads = reads
        #: Revision of the newest event that was handled.
        self.revision = 0
        #: All changes after this revision are in `_events`.
        self._floor = 0
        self._events: list[KeysChanged] = []
        self._revisions: list[int] = []
        self._bytes = 0
        self._watchers = RangeIndex[Watcher]()
        self._to_wake = OrderedDict[Watcher, None]()
        #: The watches of a range are woken one after the other, and most need the same page.
        self._last_page: tuple[object, HistoryPage] = (None, HistoryPage(0, ()))
        self._pending = RangeIndex[PendingWatch]()
        self._waiting: list[tuple[int, asyncio.Future[None]]] = []
        self.is_closed = False

    def start(self) -> None:
        """Begins at the present revision of the ledger. To be called again when the ledger was
        replaced.
        """
        self._answer_all(HistoryPage(self.revision, ()))
        self._events, self._revisions, self._bytes = [], [], 0
        self._last_page = None, HistoryPage(0, ())
        self._notify(list(self._watchers), self.revision)
        self._floor = self.revision = self._reads.revision()
        self._wake()

    @property
    def watchers(self) -> int:
        """The number of watches."""
        return len(self._watchers) + len(self._pending)

    @property
    def has_waiters(self) -> bool:
        """True if a client waits for the next change."""
        return bool(self._watchers or self._pending or self._waiting)

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        """Handles the events of a committed entry; a listener of the replica."""
        if not events:
            return
        before = self.revision
        last: int = events[-1].revision  # type: ignore[attr-defined]
        self.revision = max(self.revision, last)
        changed = [event for event in events if isinstance(event, KeysChanged)]
        for event in changed:
            self._events.append(event)
            self._revisions.append(event.revision)
            self._bytes += _size(event)
        if len(self._events) > MAX_RECENT_CHANGES or self._bytes > MAX_RECENT_BYTES:
            self._drop()
        if changed and (self._watchers or self._pending):
            keys = [change.key for event in changed for change in event.changes]
            for watchers in self._watchers.containing(keys).values():
                self._notify(watchers, before)
            self._answer_watches(before, keys)
        self._wake()

    def _notify(self, watchers: list[Watcher], before: int) -> None:
        """Tells watches that there may be changes for them after the revision `before`."""
        for watcher in watchers:
            if not watcher.may_have_changes:
                watcher.skip_to(before)
                watcher.may_have_changes = True
                # Other listeners get this commit first: it may also take away a watch's rights.
                self.wake_in_turn(watcher)

    def wake_in_turn(self, watcher: Watcher) -> None:
        """Wakes a watch in a later turn of the event loop, after those that are waiting already."""
        if not self._to_wake:
            asyncio.get_running_loop().call_soon(self._wake_some)
        self._to_wake[watcher] = None

    def _wake_some(self) -> None:
        count = min(WAKES_PER_TURN, len(self._to_wake))
        watchers = [self._to_wake.popitem(last=False)[0] for _ in range(count)]
        if self._to_wake:
            asyncio.get_running_loop().call_soon(self._wake_some)
        for watcher in watchers:
            watcher.wake()

    def _answer_watches(self, before: int, changed: list[bytes]) -> None:
        """Answers the pending watches whose range has changed. If the changes are not in memory any
        more, the answer has none, and the client's next request reads them from the history.
        """
        for keys, watches in self._pending.containing(changed).items():
            page = HistoryPage(before, ()) if before < self._floor else self._recent(keys, before)
            self._resolve(watches, page)

    def _answer_all(self, answer: HistoryPage | GrampusError) -> None:
        self._resolve(list(self._pending), answer)

    def _resolve(self, watches: list[PendingWatch], answer: HistoryPage | GrampusError) -> None:
        for watch in watches:
            self.cancel(watch)
            watch.on_result(answer)

    def _drop(self) -> None:
        """Forgets the older half of the changes in memory."""
        half = (len(self._events) + 1) // 2
        self._floor = max(self._floor, self._revisions[half - 1])
        self._bytes -= sum(map(_size, self._events[:half]))
        del self._events[:half]
        del self._revisions[:half]

    def _wake(self) -> None:
        """Wakes the callers of `wait_for_revision`."""
        if not self._waiting:
            return
        for revision, future in self._waiting:
            if revision <= self.revision and not future.done():
                future.set_result(None)
        self._waiting = [(r, f) for r, f in self._waiting if not f.done()]

    async def wait_for_revision(self, revision: int, seconds: float) -> None:
        """Waits until this server has applied `revision`. Raises Lagging after this many
        seconds."""
        if revision <= self.revision:
            return
        future = asyncio.get_running_loop().create_future()
        self._waiting.append((revision, future))
        try:
            async with asyncio.timeout(seconds):
                await future
        except TimeoutError:
            raise Lagging(
                f"this server is at revision {self.revision}, and {revision} was seen before: ask"
                " another server, or again"
            ) from None
        finally:
            self._waiting = [(r, f) for r, f in self._waiting if f is not future]

    async def watch(
        self, start: bytes, end: bytes, after: int, idle_interval: float = IDLE_INTERVAL_S
    ) -> AsyncGenerator[HistoryPage, None]:
        """Yields the changes in the range after the revision `after`, until the server stops.

        After `idle_interval` seconds without a change it yields a page without changes, which
        reports the revision that was reached. Raises Compacted, at the beginning or later, and
        Overloaded when there are too many watches.
        """
        woken = asyncio.Event()
        watcher = self.add((start, end), after, woken.set)
        try:
            while not self.is_closed:
                woken.clear()
                page = await self.next_page(watcher)
                if page.facts:
                    yield page
                elif not watcher.may_have_changes and not await _wait_for(woken, idle_interval):
                    watcher.skip_to(self.revision)
                    yield HistoryPage(watcher.revision, ())
        finally:
            self.remove(watcher)

    def add(self, keys: Range, after: int, wake: Callable[[], None]) -> Watcher:
        """Adds a continuous watch, which reads its own pages. Raises Overloaded."""
        if self.watchers >= MAX_WATCHERS:
            raise Overloaded(f"{MAX_WATCHERS} watch already", retry_after=5)
        watcher = Watcher(keys, after, wake)
        self._watchers.add(keys, watcher)
        return watcher

    def remove(self, watcher: Watcher) -> None:
        self._watchers.discard(watcher.keys, watcher)

    async def next_page(self, watcher: Watcher) -> HistoryPage:
        """Returns the next changes of a watch, which may be none. Raises Compacted."""
        if (page := self.next_in_memory(watcher)) is not None:
            return page
        return self._advance(watcher, await self._reads.history(watcher.revision, *watcher.keys))

    def next_in_memory(self, watcher: Watcher) -> HistoryPage | None:
        """Like `next_page`, but returns None if it would have to read the ledger."""
        watcher.skip_to(self.revision)
        if watcher.revision < self._floor:
            return None
        asked = watcher.keys, watcher.revision, self.revision
        if self._last_page[0] != asked:
            self._last_page = asked, self._recent(watcher.keys, watcher.revision)
        return self._advance(watcher, self._last_page[1])

    def _advance(self, watcher: Watcher, page: HistoryPage) -> HistoryPage:
        watcher.revision = max(watcher.revision, page.until)
        watcher.may_have_changes = watcher.revision < self.revision
        return page

    def watch_next(
        self, start: bytes, end: bytes, after: int, seconds: float, on_result: OnResult
    ) -> PendingWatch | None:
        """Waits for the next change without a task. `on_result` is called once, now or later, with
        the page that `watch` would yield first; `cancel` prevents the call.

        Returns None if this is not possible, because the changes after `after` are not in memory.
        """
        if not self._floor <= after <= self.revision or self.is_closed:
            return None
        watch = PendingWatch((start, end), on_result)
        if self.watchers >= MAX_WATCHERS:
            on_result(Overloaded(f"{MAX_WATCHERS} watch already", retry_after=5))
        elif (page := self._recent(watch.keys, after)).facts:
            on_result(page)
        else:
            self._pending.add(watch.keys, watch)
            loop = asyncio.get_running_loop()
            watch.timer = loop.call_later(seconds, partial(self._on_idle, watch))
        return watch

    def _on_idle(self, watch: PendingWatch) -> None:
        """Answers a pending watch after its time without a change."""
        self.cancel(watch)
        watch.on_result(HistoryPage(self.revision, ()))

    def cancel(self, watch: PendingWatch) -> None:
        """Removes a pending watch without an answer. Does nothing if it was answered."""
        self._pending.discard(watch.keys, watch)
        if watch.timer is not None:
            watch.timer.cancel()

    def _recent(self, keys: Range, after: int) -> HistoryPage:
        """Returns the changes in memory after a revision, as many as fit into one answer."""
        found: list[KeysChanged] = []
        size, until = 0, self.revision
        for place in range(bisect_right(self._revisions, after), len(self._events)):
            event = self._events[place]
            if mine := _pick(keys, event):
                size += _size(mine)
                if found and (size > HISTORY_PAGE_BYTES or len(found) == MAX_HISTORY_REVISIONS):
                    until = found[-1].revision
                    break
                found.append(mine)
        return HistoryPage(until, tuple(found))

    def close(self) -> None:
        """Ends all watches, and later ones immediately."""
        self.is_closed = True
        for watcher in list(self._watchers):
            watcher.wake()
        self._answer_all(Stopped("the server stops: ask another one"))


def _pick(keys: Range, event: KeysChanged) -> KeysChanged | None:
    """Returns the changes of a revision that are in the range, or None."""
    start, end = keys
    mine: tuple[KeyChange, ...] = tuple(
        change for change in event.changes if start <= change.key < end
    )
    if len(mine) == len(event.changes):
        return event
    return KeysChanged(event.revision, event.at, mine) if mine else None


async def _wait_for(woken: asyncio.Event, seconds: float) -> bool:
    """Returns False after this many seconds without a signal."""
    try:
        async with asyncio.timeout(seconds):
            await woken.wait()
    except TimeoutError:
        return False
    return True


def _size(event: KeysChanged) -> int:
    """Returns the approximate size of a change in memory, in bytes."""
    return sum(100 + len(c.key) + len(c.value or b"") for c in event.changes)
