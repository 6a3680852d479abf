"""Shares read barriers between many callers. One barrier runs at a time and serves all callers that
were waiting when it started.

A caller that arrives while a barrier is running waits for the next one, because the running barrier
may have been confirmed before the call. If a barrier fails, it fails for all callers that it
serves.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable

from grampus.domain.cluster.pace import MAX_BUSY_S
from grampus.errors import GrampusError, NoQuorum

#: How long one barrier may take, in seconds. It fails sooner if this server stops leading.
BARRIER_TIMEOUT_S = MAX_BUSY_S


class SharedBarrier:
    def __init__(
        self,
        barrier: Callable[[], Awaitable[None]],
        gap_s: Callable[[], float] = float,
    ) -> None:
        """`gap_s` returns the least time between the starts of two barriers, in seconds."""
        self._barrier = barrier
        self._gap_s = gap_s
        #: Set at the end of the barrier that runs or is about to; None if there is none.
        self._ended: asyncio.Event | None = None
        #: Numbers of the last barrier that was started, and of the last one that passed or failed.
        self._started = self._finished = 0
        self._started_at = -math.inf
        self._passed = False

    async def wait(self) -> None:
        """Waits for a barrier that starts after the call. Raises NoQuorum if it does not pass in
        time."""
        before = self._started
        while self._finished <= before:
            if self._ended is not None:
                await self._ended.wait()
                continue
            self._ended = asyncio.Event()
            try:
                await self._run_barrier()
            finally:
                self._ended.set()
                self._ended = None
        if not self._passed:
            raise NoQuorum("no majority has confirmed in time that this server leads")

    async def _run_barrier(self) -> None:
        """Runs one barrier. If it is cancelled, the next waiting caller starts another one."""
        loop = asyncio.get_running_loop()
        if (pause := self._started_at + self._gap_s() - loop.time()) > 0:
            await asyncio.sleep(pause)
        self._started, self._started_at = self._started + 1, loop.time()
        passed = False
        try:
            async with asyncio.timeout(BARRIER_TIMEOUT_S):
                await self._barrier()
            passed = True
        except (GrampusError, TimeoutError):
            pass
        self._finished, self._passed = self._started, passed
