"""Fetches blobs that the ledger references and that are missing on this server.

When a blob is first referenced, only a majority of servers has it. A server that has joined,
replaced a lost one, or installed a snapshot of the ledger has none of the earlier blobs. Without
this repair, a blob would be lost together with the servers that had it first.

Blobs are fetched one after the other over the bulk connections, and checked by their hash.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from grampus.errors import GrampusError
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.server.maintenance.blob_replication import BlobReplicator
from grampus.storage.blob_store import DiskFull, LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread

log = logging.getLogger("grampus.blobs")

#: Time between two checks, in seconds. While blobs are missing, it starts with the shorter one and
#: doubles as long as none of them arrives.
MAX_INTERVAL_S, MIN_INTERVAL_S = 30.0, 0.5
#: Hashes in one query.
PAGE_SIZE = 500


async def _all_of(hashes: list[str]) -> list[str]:
    return hashes


class BlobRepair:
    def __init__(
        self,
        blobs: LocalBlobStore,
        reads: RunReaders,
        replicator: BlobReplicator,
        outside_bucket: Callable[[list[str]], Awaitable[list[str]]] = _all_of,
    ) -> None:
        self._outside_bucket = outside_bucket
        self._blobs = blobs
        self._reads = reads
        self._replicator = replicator
        #: Number of missing blobs at the last check, minus those that were fetched since.
        self.missing = 0
        self._reported_missing = 0

    async def run(self) -> None:
        """Runs until it is cancelled."""
        wait = MIN_INTERVAL_S
        while True:
            before = self.missing
            try:
                await on_blob_thread(self._blobs.discard_idle_uploads)
                await self.run_once()
            except (GrampusError, OSError) as error:
                log.warning("missing blobs could not be fetched and are tried again: %s", error)
            wait = min(2 * wait, MAX_INTERVAL_S) if self.missing == before else MIN_INTERVAL_S
            await asyncio.sleep(wait if self.missing else MAX_INTERVAL_S)

    async def run_once(self) -> None:
        """Counts the missing blobs, and tries once to fetch each of them."""
        self.missing = lacked = await self._count_missing()
        if not lacked:
            return
        fetched, after = 0, ""
        while page := await self._reads.query_with_retries(
            RunQueries.named_blobs, after, PAGE_SIZE
        ):
            for hash in await self._missing_of(page):
                with suppress(DiskFull):  # Smaller blobs may still fit.
                    if await self._replicator.fetch(hash):
                        fetched += 1
                        self.missing = max(0, self.missing - 1)
            after = page[-1]
        self.missing = await self._count_missing()
        if fetched or self.missing != self._reported_missing:
            self._reported_missing = self.missing
            log.info(
                "%d missing blobs were fetched from other servers; %d are still missing",
                fetched, self.missing,
            )  # fmt: skip

    async def _count_missing(self) -> int:
        missing, after = 0, ""
        while page := await self._reads.query_with_retries(
            RunQueries.named_blobs, after, PAGE_SIZE
        ):
            missing += len(await self._missing_of(page))
            after = page[-1]
        return missing

    async def _missing_of(self, hashes: list[str]) -> list[str]:
        absent = await on_blob_thread(lambda: [h for h in hashes if self._blobs.size(h) < 0])
        return await self._outside_bucket(absent)
