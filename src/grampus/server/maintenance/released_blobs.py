"""Frees the space of whatever was deleted, by removing the blobs that the ledger lists as released.

Somebody else may be about to refer to the same bytes. Whoever does that renews the blob first, so a
blob stays if it was stored or renewed
- after its release. It is a new upload then, which `scheduler.retention` keeps for a day;
- so recently that the command may be on its way;
- since the start of an attempt whose report may come later than that.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from grampus.clock import Clock, SystemClock
from grampus.errors import GrampusError
from grampus.ledger.outputs.released import Release, Uploaders, read_releases, read_uploaders
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread

log = logging.getLogger("grampus.blobs")

#: Time between two rounds, in seconds.
INTERVAL_S = 20.0
#: How long a blob stays after its release and after its last upload, in ms. A download may still
#: read it, and a command that refers to it again may be on its way.
KEEP_MS = 120_000
#: While the disk is short of room, it only stays this long after its last upload.
SHORT_KEEP_MS = 60_000
#: After a start, or a gap between two rounds, commands may have been held up. So nothing is removed
#: until workers have had the time to report, or to count as silent. In ms.
MAX_GAP_MS, SETTLE_MS = 50_000, 15_000
#: How far a file's time can be from the leader's clock, in ms.
SKEW_MS = 7_000
#: Hashes in one query.
PAGE_SIZE = 500


class ReleasedBlobs:
    def __init__(
        self,
        blobs: LocalBlobStore,
        reads: RunReaders,
        barrier: Callable[[], Awaitable[None]],
        clock: Clock,
        release: Callable[[], Awaitable[None]],
        file_clock: Clock | None = None,
    ) -> None:
        """`clock` has the cluster's time, and `file_clock` that of this machine. `release` proposes
        the commands that complete a deletion."""
        self._release = release
        self._blobs, self._query, self._barrier = blobs, reads.query_with_retries, barrier
        self._clock, self._file_clock = clock, file_clock or SystemClock()
        self._is_short = asyncio.Event()
        #: Returns the blobs that a worker with the same store needs. Set by the owner.
        self.in_use: Callable[[], set[str]] = set
        #: The releases that need no further look.
        self._settled: set[Release] = set()
        #: The first and the last of the rounds without a gap, and what the last one has read.
        self._steady_since, self._last_round, self._uploaders = 0, 0, Uploaders()

    def hurry(self) -> None:
        """Begins a round that frees as much room as is safe."""
        self._is_short.set()

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(INTERVAL_S):
                    await self._is_short.wait()
            for step in (self._release, self.run_once):
                try:
                    await step()
                except (GrampusError, OSError) as error:
                    log.info("the files of what was deleted can't be removed yet: %s", error)

    async def run_once(self) -> None:
        now, is_short = self._clock.now(), self._is_short.is_set()
        self._is_short.clear()
        listed = set(await self._query(read_releases, now))
        self._settled &= listed
        if not (pending := listed - self._settled):
            return
        await self._barrier()
        earlier, self._uploaders = self._uploaders, await self._query(read_uploaders)
        if not 0 <= self._clock.now() - self._last_round <= MAX_GAP_MS:
            self._steady_since = self._clock.now()
        self._last_round = self._clock.now()
        if self._last_round - self._steady_since < SETTLE_MS:
            return
        # A worker that has just returned is no longer silent, and its reports follow.
        unheard = [earlier.unheard, self._uploaders.unheard]
        before = now - (SHORT_KEEP_MS if is_short else KEEP_MS)
        before = min([before, *(at - SKEW_MS for at in unheard if at is not None)])
        parts = {each.hash for each in listed if each.is_of_dataset}
        due = [each for each in pending if is_short or each.at <= now - KEEP_MS]
        for start in range(0, len(due), PAGE_SIZE):
            await self._remove(due[start : start + PAGE_SIZE], before, parts)

    async def _remove(self, releases: list[Release], before: int, parts: set[str]) -> None:
        """Removes those that have no reference, and weren't renewed since `before`."""
        hashes, writer = [each.hash for each in releases], self._uploaders.writer
        needed = set(await self._query(RunQueries.referenced_blobs, hashes))
        in_use, ahead = self.in_use(), self._file_clock.now() - self._clock.now()

        def remove(release: Release) -> bool:
            """Returns False if a later round may be able to remove it."""
            if release.hash in needed:
                return True
            if self._blobs.backups or release.hash in in_use:
                return False
            latest = release.at + SKEW_MS
            limit = min(before, latest)
            if writer is not None and release.hash in parts:
                limit = min(limit, writer - SKEW_MS)
            self._blobs.remove(release.hash, (limit + ahead) / 1000)
            return limit == latest or self._blobs.size(release.hash) < 0

        self._settled.update(await on_blob_thread(lambda: list(filter(remove, releases))))
