"""Decides when a worker stops by itself: after a drain, when it is idle, or when it's forgotten."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import signal
from typing import Protocol

from grampus.errors import Unauthorized

log = logging.getLogger("grampus.worker")

CHECK_INTERVAL_S = 0.5
#: An ephemeral worker gives up when its key has been rejected for so many ms. A single rejection
#: may come from a server that is behind.
MAX_REJECTED_MS = 30_000


class Leaver(Protocol):
    """The part of `driver.Worker` that is used here."""

    def was_busy(self) -> bool: ...
    def rejected_ms(self) -> int: ...
    async def drain(self) -> bool: ...
    def undrain(self) -> None: ...


class Departure:
    def __init__(self, *, ephemeral: bool = False, drain_ms: int = 0, idle_ms: int = 0) -> None:
        """The arguments are the options of `worker start`; 0 if one is not given."""
        self.ephemeral = ephemeral
        self._drain_s, self._idle_s = drain_ms / 1000, idle_ms / 1000
        #: Set by the process when the stop begins, which no signal may interrupt.
        self.is_stopping = False
        self._is_watching = False
        self._drain_requested = asyncio.Event()

    def on_signal(self, number: int) -> bool:
        """Begins the drain at the first SIGTERM. Returns False if the worker should stop now."""
        if self.is_stopping:
            return True
        can_drain = self._drain_s and self._is_watching and number == signal.SIGTERM
        if not can_drain or self._drain_requested.is_set():
            return False
        self._drain_requested.set()
        return True

    async def wait(self, worker: Leaver) -> Unauthorized | None:
        """Returns when the worker should stop, with the error to raise afterwards, if any."""
        self._is_watching = True
        loop = asyncio.get_running_loop()
        busy_at = loop.time()
        while not await self._wait_for_request():
            if self.ephemeral and worker.rejected_ms() >= MAX_REJECTED_MS:
                return Unauthorized(
                    "the cluster no longer knows this ephemeral worker, because it was removed or"
                    " was unreachable for too long, or the cluster was restored: start a new one"
                )
            if worker.was_busy():
                busy_at = loop.time()
            elif self._idle_s and loop.time() - busy_at >= self._idle_s:
                # The leader may have just assigned something, so it has to agree.
                if await worker.drain():
                    log.info("stopping: idle for %g s", self._idle_s)
                    return None
                worker.undrain()
                busy_at = loop.time()
        await self._drain(worker)
        return None

    async def _wait_for_request(self) -> bool:
        """Waits until the next check is due. Returns True if a drain was requested."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(
                CHECK_INTERVAL_S if self.ephemeral or self._idle_s else None
            ):
                await self._drain_requested.wait()
        return self._drain_requested.is_set()

    async def _drain(self, worker: Leaver) -> None:
        log.info("draining: tasks have %g s to finish; a second signal stops them", self._drain_s)
        try:
            async with asyncio.timeout(self._drain_s):
                while not await worker.drain():  # noqa: ASYNC110
                    await asyncio.sleep(CHECK_INTERVAL_S)
        except TimeoutError:
            log.warning("stopping: the drain has timed out, so running tasks are asked to end")
        else:
            log.info("stopping: the drain is complete")
