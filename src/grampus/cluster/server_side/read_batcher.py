"""Lets the reads that arrive in one event loop iteration share a read barrier.

A read never joins a barrier that has begun, because that one may miss a write that was confirmed
before the read. It doesn't wait for that one to end either, so a slow barrier delays no later read.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from grampus.errors import GrampusError


class ReadBatcher:
    def __init__(self, barrier: Callable[[], Awaitable[None]]) -> None:
        self._barrier = barrier
        #: The reads that have joined the barrier that is about to begin, if there is one. They get
        #: False if the read that runs it is cancelled.
        self._joined: list[asyncio.Future[bool]] | None = None

    async def wait(self) -> None:
        """Waits for a barrier that begins after this call, and raises its error."""
        while self._joined is not None:
            has_passed: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
            self._joined.append(has_passed)
            if await has_passed:
                return
        await self._run_barrier()

    async def _run_barrier(self) -> None:
        joined: list[asyncio.Future[bool]] = []
        outcome: bool | GrampusError = False
        try:
            await self._collect(joined)
            await self._barrier()
            outcome = True
        except GrampusError as error:
            outcome = error
            raise
        finally:
            for each in joined:
                if each.cancelled():
                    continue
                if isinstance(outcome, bool):
                    each.set_result(outcome)
                else:
                    each.set_exception(outcome)

    async def _collect(self, joined: list[asyncio.Future[bool]]) -> None:
        self._joined = joined
        try:
            await asyncio.sleep(0)
        finally:
            self._joined = None
