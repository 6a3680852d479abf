"""Implements Raft's read index. One request to a majority, a round, serves many read barriers.

A barrier is only answered by a round that began after the barrier was requested. raft-rs drops a
round silently when leadership changes; the callers then time out and request a new one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

#: Maximum number of rounds at the same time. Further requests share the next round.
MAX_ROUNDS = 4


class ReadIndexRounds:
    """The read barriers that wait for a round, or until an entry is applied. Used on the event loop
    only."""

    def __init__(self) -> None:
        #: Requests that are not part of a round yet.
        self._waiting: list[asyncio.Future[int]] = []
        #: Requests of each round, by the context that identifies it in raft-rs.
        self._rounds: dict[bytes, list[asyncio.Future[int]]] = {}
        self._next = 0
        self._applied = 0
        #: Callers of `wait_until_applied`, by index.
        self._apply_waiters: list[tuple[int, asyncio.Future[None]]] = []
        #: Called when a caller begins to wait until an entry is applied.
        self.on_waiting: Callable[[], None] = lambda: None

    def request(self) -> asyncio.Future[int]:
        """Requests a round on the leader. The result is the index that a read has to wait for."""
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._waiting.append(future)
        return future

    def start_round(self, read_index: Callable[[bytes], bool]) -> None:
        """Starts a round for all waiting requests. They continue to wait if `read_index` returns
        False, or `MAX_ROUNDS` is reached."""
        self._waiting = [future for future in self._waiting if not future.done()]
        if not self._waiting or len(self._rounds) >= MAX_ROUNDS:
            return
        context = self.new_context()
        if read_index(context):
            self._rounds[context], self._waiting = self._waiting, []

    def new_context(self) -> bytes:
        """Returns the context for a round. None may be used twice: a late answer to the first round
        would confirm all that began before the second."""
        self._next += 1
        return self._next.to_bytes(8, "big")

    def on_confirmed(self, index: int, context: bytes) -> None:
        """Answers the requests of a round with the index that raft-rs has confirmed for it."""
        for future in self._rounds.pop(context, ()):
            if not future.done():
                future.set_result(index)

    def fail_requests(self, error: Exception) -> None:
        """Fails all requests. Called when leadership is lost, as raft-rs does not answer their
        rounds then."""
        for futures in [self._waiting, *self._rounds.values()]:
            for future in futures:
                if not future.done():
                    future.set_exception(error)
                    future.exception()  # avoids a warning if nothing awaits it any more
        self._waiting = []
        self._rounds.clear()

    def stop(self, error: Exception) -> None:
        """Fails all requests and all callers of `wait_until_applied`. Called when this server will
        apply no more entries."""
        self.fail_requests(error)
        for _, future in self._apply_waiters:
            if not future.done():
                future.set_exception(error)
                future.exception()
        self._apply_waiters = []

    def drop_abandoned(self) -> None:
        """Removes rounds whose callers have all timed out, so that new ones can start."""
        self._rounds = {c: f for c, f in self._rounds.items() if not all(x.done() for x in f)}

    # --- waiting until an entry is applied on this server

    @property
    def has_waiters(self) -> bool:
        return bool(self._apply_waiters)

    def on_applied(self, index: int) -> None:
        self._applied = index
        if self._apply_waiters and self._apply_waiters[0][0] <= index:
            for at, future in self._apply_waiters:
                if at <= index and not future.done():
                    future.set_result(None)
            self._apply_waiters = [(at, future) for at, future in self._apply_waiters if at > index]

    async def wait_until_applied(self, index: int) -> None:
        """Returns once the entry at `index` is applied here. The caller sets the timeout."""
        if index > self._applied:
            future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._apply_waiters.append((index, future))
            self._apply_waiters.sort(key=lambda waiting: waiting[0])
            self.on_waiting()
            try:
                await future
            finally:
                if not future.done() or future.cancelled():
                    waiters = self._apply_waiters
                    self._apply_waiters = [one for one in waiters if one[1] is not future]
