"""Decides when the next batch of reads or writes starts.

A batch costs every server as much as several requests. So a busy server collects requests until
an earlier batch ends. Otherwise, a batch starts in the next event loop iteration.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

#: The number of requests in running batches from which a server counts as busy.
BUSY_REQUESTS = 4
#: The longest that a batch waits for earlier ones, which may be stuck, in seconds.
MAX_DELAY_S = 0.05


class BatchPacer:
    def __init__(self, start: Callable[[], None]) -> None:
        self._start = start
        self._running = 0
        self._delay: asyncio.TimerHandle | None = None

    def schedule(self) -> None:
        """Calls `start` once, later. Call this for the first request of a batch."""
        loop = asyncio.get_running_loop()
        if self._running < BUSY_REQUESTS:
            loop.call_soon(self._start)
        elif self._delay is None:
            self._delay = loop.call_later(MAX_DELAY_S, self._end_delay)

    def on_started(self, requests: int) -> None:
        self._running += requests

    def on_ended(self, requests: int) -> None:
        self._running -= requests
        if self._running < BUSY_REQUESTS:
            self._end_delay()

    def _end_delay(self) -> None:
        if self._delay is not None:
            self._delay.cancel()
            self._delay = None
            asyncio.get_running_loop().call_soon(self._start)
