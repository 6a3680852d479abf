"""Writes the durable log from the event loop.

The event loop itself waits for small syncs of a fast disk (see `inline_sync`). Everything else runs
on the thread of the log.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from time import perf_counter
from typing import Any, TypeVar

from grampus.consensus.inline_sync import InlineSync
from grampus.consensus.slow_disk import SlowDiskDetector
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import Entry, HardState

T = TypeVar("T")

#: Bytes of entries that may be written and synced on the event loop if the disk is fast. A larger
#: batch is a sign of load, and goes to the log's thread.
MAX_INLINE_BYTES = 16 * 1024
#: Bytes of entries up to which the duration of a sync says more about the disk than about the load.
MAX_SAMPLE_BYTES = 1024 * 1024


class AsyncLog:
    """A `DurableLog`, written by one caller at a time."""

    def __init__(
        self,
        durable_log: DurableLog,
        thread: ThreadPoolExecutor,
        disk: SlowDiskDetector,
        inline_limit: float,
        next_tick: Callable[[], float],
    ) -> None:
        """`disk` is told how long the calls take. `inline_limit` is that of `InlineSync`.
        `next_tick` returns the loop time of the next Raft tick."""
        self._log = durable_log
        self._thread = thread
        self._disk = disk
        self._inline_sync = InlineSync(inline_limit)
        self._next_tick = next_tick
        self._loop = asyncio.get_running_loop()
        #: Duration of the last call, without delays of the event loop.
        self._last_call_s = 0.0
        #: True while the event loop itself waits for a sync. It may be read from any thread.
        self.blocks_loop = False

    @property
    def hard_state(self) -> HardState:
        """The durable term, vote and commit index."""
        return self._log.hard_state

    async def append(self, entries: Sequence[Entry], hard: HardState) -> None:
        """Appends the entries and `hard` durably."""
        size = sum(len(entry.payload) for entry in entries)
        if self._inline_sync.is_fast and size <= MAX_INLINE_BYTES:
            self._disk.on_start(self._loop.time())
            self.blocks_loop = True
            try:
                seconds = self._append_and_measure(entries, hard)
            finally:
                self.blocks_loop = False
                self._last_call_s = self._disk.on_end(self._loop.time())
        else:
            seconds = await self._on_thread(self._append_and_measure, entries, hard)
        self._inline_sync.on_sync(seconds)
        if size <= MAX_SAMPLE_BYTES:
            self._disk.samples.add(self._loop.time(), self._last_call_s)

    async def write_witness(self) -> None:
        """See `DurableLog.write_witness`."""
        await self._on_thread(self._log.write_witness)

    async def compact(self, below: int) -> None:
        """Deletes the segments that have only entries below this index."""
        await self._on_thread(self._log.compact, below)

    def _append_and_measure(self, entries: Sequence[Entry], hard: HardState) -> float:
        """Appends durably; returns the duration in seconds."""
        started = perf_counter()
        self._log.append(entries, hard)
        return perf_counter() - started

    async def _on_thread(self, call: Callable[..., T], *args: Any) -> T:
        self._disk.on_start(self._loop.time())
        try:
            return await self._loop.run_in_executor(self._thread, call, *args)
        finally:
            # If the event loop was delayed, the call may have ended at any time since the missed
            # tick.
            self._last_call_s = self._disk.on_end(min(self._loop.time(), self._next_tick()))
