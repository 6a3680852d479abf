"""Lets reads that arrive together share a read barrier.

A read never joins a barrier that has begun, because that one may miss a write that was confirmed
before the read. The first read of a batch runs the barrier for all, so no task is needed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from grampus.cluster.server_side.batch_pacer import BatchPacer
from grampus.errors import GrampusError


class ReadBatcher:
    def __init__(self, barrier: Callable[[], Awaitable[None]]) -> None:
        self._barrier = barrier
        self._may_start = asyncio.Event()
        self._pacer = BatchPacer(self._may_start.set)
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
        joined: list[asyncio.Future[bool]] = []
        outcome: bool | GrampusError = False
        try:
            await self._collect(joined)
            await self._run_barrier(1 + len(joined))
            outcome = True
        except GrampusError as error:
            outcome = error
            raise
        finally:
            _tell(joined, outcome)

    async def _collect(self, joined: list[asyncio.Future[bool]]) -> None:
        self._joined = joined
        self._may_start.clear()
        self._pacer.schedule()
        try:
            await self._may_start.wait()
        finally:
            self._joined = None

    async def _run_barrier(self, reads: int) -> None:
        self._pacer.on_started(reads)
        try:
            await self._barrier()
        finally:
            self._pacer.on_ended(reads)


def _tell(joined: list[asyncio.Future[bool]], outcome: bool | GrampusError) -> None:
    for each in joined:
        if each.cancelled():
            continue
        if isinstance(outcome, bool):
            each.set_result(outcome)
        else:
            each.set_exception(outcome)
