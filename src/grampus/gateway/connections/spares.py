"""Keeps connections ready to a relay that this gateway can't dial, and whose worker calls back.

A callback takes several round trips, so they are ordered ahead, including their TLS handshakes.
One more connection, the *sentinel*, carries no requests. It shows whether the relay still answers,
even while no new connection can be had.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import cast

#: Connections that are kept ready, and the most that are ordered at a time.
SPARES, MAX_ORDERED = 4, 12
#: A spare is replaced after so many seconds, well before the relay would close it.
RENEW_S = 45.0
#: Seconds for a callback, and the pause after one has failed.
ORDER_S, RETRY_S = 8.0, 0.5
#: The most seconds that a request waits in a burst, while the ones before it get their callbacks.
MAX_WAIT_S = 60.0
#: The sentinel is asked this often, and has this long to answer, in seconds.
ASK_S = 5.0
#: A relay answers a request without a secret itself.
_QUESTION = b"HEAD / HTTP/1.1\r\nHost: gateway\r\n\r\n"


class Spare(asyncio.Protocol):
    transport: asyncio.Transport

    def __init__(self, on_lost: Callable[[], None], on_data: Callable[[], None]) -> None:
        self._on_lost, self._on_data = on_lost, on_data
        self.since = asyncio.get_running_loop().time()
        self._is_lost = False

    @property
    def is_open(self) -> bool:
        return not (self._is_lost or self.transport.is_closing())

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        self._on_data()

    def connection_lost(self, error: Exception | None) -> None:
        self._is_lost = True
        self._on_lost()

    def abort(self) -> None:
        if not self._is_lost:
            self._is_lost = True
            self.transport.abort()


class Spares:
    def __init__(self, order: Callable[[Spare], Awaitable[None]]) -> None:
        """`order` connects a protocol to the relay, or raises OSError."""
        self._order = order
        self._ready: deque[Spare] = deque()
        self._sentinel: Spare | None = None
        self._ordered, self._arrived_at = 0, 0.0
        self._takers: deque[asyncio.Event] = deque()
        self._has_changed = asyncio.Event()
        self._has_answered = asyncio.Event()
        self._is_closed = False

    async def take(self, patience_s: float, *, is_urgent: bool = False) -> asyncio.Transport | None:
        """Waits for a connection, in order of arrival unless it is urgent. Returns None after
        `close`. Raises TimeoutError once no callback has come for `patience_s`."""
        turn, loop = asyncio.Event(), asyncio.get_running_loop()
        self._takers.insert(0 if is_urgent else len(self._takers), turn)
        self._has_changed.set()
        began = loop.time()
        try:
            while not self._is_closed:
                while self._ready and self._takers[0] is turn:
                    if (spare := self._ready.popleft()).is_open:
                        return spare.transport
                deadline = min(max(began, self._arrived_at) + patience_s, began + MAX_WAIT_S)
                if loop.time() >= deadline:
                    raise TimeoutError("the worker doesn't call back")
                turn.clear()
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(deadline):
                        await turn.wait()
            return None
        finally:
            self._takers.remove(turn)
            self._wake_next()

    def _wake_next(self) -> None:
        if self._takers:
            self._takers[0].set()

    async def knock(self) -> None:
        """Waits for a sign of life from the relay."""
        self._has_answered.clear()
        if self._sentinel is not None and self._sentinel.is_open:
            self._sentinel.transport.write(_QUESTION)
        await self._has_answered.wait()

    def close(self) -> None:
        self._is_closed = True
        self._has_changed.set()
        self._wake_next()

    async def run(self) -> None:
        """Runs until `close`."""
        try:
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(self._watch())]
                while not self._is_closed:
                    self._has_changed.clear()
                    tasks = [each for each in tasks if not each.done()]
                    self._drop_stale()
                    for _ in range(min(self._count_missing(), MAX_ORDERED) - self._ordered):
                        self._ordered += 1
                        tasks.append(group.create_task(self._add()))
                    await self._has_changed.wait()
                for task in tasks:
                    task.cancel()
        finally:
            self._abort_all()

    def _count_missing(self) -> int:
        renewed = asyncio.get_running_loop().time() - RENEW_S
        fresh = sum(each.since > renewed for each in self._ready)
        return SPARES + len(self._takers) + (self._sentinel is None) - fresh

    def _drop_stale(self) -> None:
        """An old spare stays until its successor has had time to arrive."""
        oldest = asyncio.get_running_loop().time() - RENEW_S - ASK_S - ORDER_S
        for spare in self._ready:
            if spare.since < oldest:
                spare.abort()
        self._ready = deque(each for each in self._ready if each.is_open)
        if self._sentinel is not None and not self._sentinel.is_open:
            self._sentinel = None

    async def _add(self) -> None:
        spare = Spare(self._has_changed.set, self._has_answered.set)
        try:
            async with asyncio.timeout(ORDER_S):
                await self._order(spare)
        except OSError:
            await asyncio.sleep(RETRY_S)
        else:
            self._has_answered.set()
            if self._sentinel is None:
                self._sentinel = spare
            else:
                self._ready.append(spare)
                self._arrived_at = asyncio.get_running_loop().time()
                self._wake_next()
        finally:
            self._ordered -= 1
            self._has_changed.set()

    async def _watch(self) -> None:
        """Starts over if the connections have died silently, as when a router restarts."""
        while True:
            self._has_changed.set()
            await asyncio.sleep(ASK_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(ASK_S):
                    await self.knock()
                continue
            self._abort_all()

    def _abort_all(self) -> None:
        for spare in (*self._ready, self._sentinel):
            if spare is not None:
                spare.abort()
