"""Runs `DiskLogStore` on a thread of its own, so that a slow disk delays nothing else.

After a failure, nothing is stored or found. The failure is logged, and never raised, so that it
cannot stop the server. When the thread hangs, further requests are refused immediately.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TypeVar

from grampus.clock import Clock
from grampus.errors import GrampusError, Refused
from grampus.ledger.runs.events import RunDeleted
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.protocol import LogChunk, NamedLogPart, ReadLogCopy
from grampus.server.task_logs.disk_store import DiskLogStore
from grampus.server.task_logs.limits import DiskSpace
from grampus.storage.sqlite.errors import Damaged, without_advice

log = logging.getLogger("grampus.logs")

#: How long a request may take, in seconds, and how many requests can wait for the thread.
TIMEOUT_S, MAX_WAITING = 10.0, 64
#: Time until the first search for output of deleted runs, and between two searches, in seconds.
FIRST_CHECK_S, CHECK_INTERVAL_S = 600.0, 24 * 3600.0
#: Time between two measurements of the free space, in seconds.
SPACE_INTERVAL_S = 60.0
#: Shortest time between two searches for damaged files after a failure, in ms.
DAMAGE_CHECK_MS = 600_000
#: Maximum number of deleted runs that wait for the thread.
MAX_DELETED = 100_000
#: Number of runs that one query looks up in the ledger.
_RUNS_PER_QUERY = 5_000
_T = TypeVar("_T")


class AsyncLogStore:
    """Copies of logs on this server, in `folder`."""

    def __init__(
        self,
        folder: Path,
        clock: Clock,
        space: Callable[[Path], DiskSpace] = DiskSpace.of,
        *,
        data: Path | None = None,
        checksums: Callable[[], bool] = lambda: False,
    ) -> None:
        """For `data` and `checksums`, see `DiskLogStore`."""
        self._data = data
        self._checksums = checksums
        self._folder = folder
        self._clock = clock
        self._space = space
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="grampus-logs")
        #: Made by the thread at the first use.
        self._files: DiskLogStore | None = None
        self._waiting = 0
        #: Deleted runs whose output the thread still has to remove, and whether the thread has a
        #: request to do so. Of more than MAX_DELETED runs, the daily search finds the others.
        self._deleted: deque[str] = deque(maxlen=MAX_DELETED)
        self._is_removal_due = False
        self._is_closed = False
        #: Time of the last search for damaged files, in ms since boot.
        self._checked_at: int | None = None
        #: False while the disk has too little free space, see `limits`.
        self.has_room = True
        #: The last failure, so that it is logged only once. "" after a success.
        self._failure = ""

    async def add(self, parts: Sequence[NamedLogPart]) -> list[int] | None:
        """Stores output. Returns for each part the position from which its stream has to continue,
        or None if nothing can be stored now."""
        checksums = self._checksums()
        return await self._run(lambda files: self._add(files, parts, checksums))

    def _add(
        self, files: DiskLogStore, parts: Sequence[NamedLogPart], checksums: bool
    ) -> list[int] | None:
        files.checksums = checksums
        answer = files.add(parts)
        self.has_room = files.has_room
        return answer

    async def read(self, request: ReadLogCopy) -> LogChunk | None:
        """Returns stored output, or None if no output of this attempt is stored."""
        return await self._run(lambda files: files.read(request))

    async def call(self, call: Callable[[DiskLogStore], _T]) -> _T:
        """Calls `call` on the thread and returns its result. Raises Refused after a failure."""
        answer = await self._run(lambda files: (call(files),))
        if answer is None:
            raise Refused(f"{self._folder} cannot be used now")
        return answer[0]

    async def _run(self, call: Callable[[DiskLogStore], _T]) -> _T | None:
        """Calls `call` on the thread and returns its result, or None after a failure."""
        return await self._on_thread(lambda: self._call(call))

    async def _on_thread(self, call: Callable[[], _T | None]) -> _T | None:
        if self._waiting >= MAX_WAITING or self._is_closed:
            return None
        loop = asyncio.get_running_loop()
        self._waiting += 1
        running = loop.run_in_executor(self._thread, call)
        running.add_done_callback(self._on_done)
        try:
            async with asyncio.timeout(TIMEOUT_S):
                return await asyncio.shield(running)
        except TimeoutError:
            self._on_failure(f"{self._folder} does not respond")
            return None

    def _on_done(self, running: asyncio.Future[_T | None]) -> None:
        self._waiting -= 1
        if not running.cancelled():
            running.exception()

    def _call(self, call: Callable[[DiskLogStore], _T]) -> _T | None:
        try:
            if self._files is None:
                self._files = DiskLogStore(self._folder, self._clock.now, self._space, self._data)
            answer = call(self._files)
        except Exception as error:  # No error in copies of logs may stop a server.
            self._on_failure(without_advice(error) or type(error).__name__)
            if self._files is not None:
                with suppress(Exception):
                    if isinstance(error, Damaged):
                        self._files.drop(Path(error.path), error)
                    self._drop_damaged(self._files)
                # The next call opens the files again, so that their state in memory is right.
                self._files.close()
                self._files = None
            return None
        self._failure = ""
        return answer

    def _drop_damaged(self, files: DiskLogStore) -> None:
        """Removes damaged files, but not more often than every DAMAGE_CHECK_MS. It checks all
        files, because any of them can have caused a failure: each stream is looked up in all."""
        now = self._clock.ticks()
        if self._checked_at is None or now - self._checked_at >= DAMAGE_CHECK_MS:
            self._checked_at = now
            files.drop_damaged()

    def _on_failure(self, reason: str) -> None:
        if reason != self._failure:
            self._failure = reason
            log.warning("copies of logs cannot be stored or read now: %s", reason)

    def on_commit(self, index: int, facts: Sequence[object]) -> None:
        """Removes the output of deleted runs. The replica calls this for each entry."""
        runs = [fact.run for fact in facts if isinstance(fact, RunDeleted)]
        if runs and not self._is_closed:
            self._deleted.extend(runs)
            # One removal covers many entries. Otherwise removals would pile up while the disk
            # hangs, and each removal clears the state of all streams in memory.
            if not self._is_removal_due:
                self._is_removal_due = True
                self._thread.submit(self._remove_deleted)

    def _remove_deleted(self) -> None:
        """Removes the output of the deleted runs, on the thread. Runs that are added from now on
        cause another call, because the flag is reset first."""
        self._is_removal_due = False
        runs = [self._deleted.popleft() for _ in range(len(self._deleted))]
        self._call(lambda files: files.remove_runs(runs))

    async def watch_space(self) -> None:
        """Keeps `has_room` up to date until it is cancelled, also while no output comes."""
        while True:
            await self._on_thread(self._measure_space)
            await asyncio.sleep(SPACE_INTERVAL_S)

    def _measure_space(self) -> None:
        try:
            # The folder is made when the first output comes.
            folder = next(each for each in (self._folder, *self._folder.parents) if each.exists())
            self.has_room = self._space(folder).has_room
        except OSError as error:
            self._on_failure(str(error))

    async def run(self, reads: RunReaders, barrier: Callable[[], Awaitable[object]]) -> None:
        """Removes once a day the output of deleted runs that `on_commit` has missed, for example
        because this server installed a snapshot. Runs until it is cancelled."""
        pause = FIRST_CHECK_S
        while True:
            await asyncio.sleep(pause)
            pause = CHECK_INTERVAL_S
            try:
                await self.remove_missed(reads, barrier)
            except GrampusError as error:
                pause = FIRST_CHECK_S
                log.info("copies of logs are compared with the ledger later: %s", error)

    async def remove_missed(
        self, reads: RunReaders, barrier: Callable[[], Awaitable[object]]
    ) -> None:
        """Removes the output of runs that are not in the ledger. The barrier comes between the two
        reads, so that no new run is missing in the ledger of this server."""
        stored = sorted(await self._run(DiskLogStore.runs) or ())
        await barrier()
        for start in range(0, len(stored), _RUNS_PER_QUERY):
            some = stored[start : start + _RUNS_PER_QUERY]
            known = await reads.query_with_retries(RunQueries.existing_runs, some)
            if gone := [run for run in some if run not in known]:
                await self._run(partial(DiskLogStore.remove_runs, runs=gone))

    def close(self) -> None:
        """Closes the files on the thread, without waiting for it. The replica may still call
        `on_commit` after this."""
        self._is_closed = True
        self._thread.submit(lambda: None if self._files is None else self._files.close())
        self._thread.shutdown(wait=False)
