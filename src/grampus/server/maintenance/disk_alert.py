"""Measures the room on this server's disk, for the condition `low_disk`.
Datasets make room then."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from grampus.clock import Clock
from grampus.datasets.compression import MAX_PACK_BYTES
from grampus.domain.datasets.expiry import describe_early_expiry
from grampus.domain.health.disks import DiskSpace, low_disk
from grampus.errors import GrampusError
from grampus.ledger.datasets.early_expiry import next_early_expiries
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread

log = logging.getLogger("grampus.server")

CHECK_S = 5.0
#: For how many checks a refused result counts. Workers offer it again within that time.
REFUSED_CHECKS = 12
#: While the disk is low, datasets give up old versions once in this many checks.
EXPIRY_CHECKS = 12


class DiskAlert:
    def __init__(
        self,
        blobs: LocalBlobStore,
        reads: RunReaders,
        proposer: Proposer,
        clock: Clock,
        server: str,
    ) -> None:
        self._blobs, self._reads, self._proposer = blobs, reads, proposer
        self._clock, self._server = clock, server
        self._refusals = self._low = 0
        self._checks_since_refusal = REFUSED_CHECKS
        #: None before the first check.
        self.space: DiskSpace | None = None
        #: Called after each check that finds too little room for a dataset's next part.
        self.on_shortage: Callable[[], None] = lambda: None

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            try:
                await self.check()
            except (GrampusError, OSError) as error:
                log.warning("can't report on the disk for now: %s", error)
            await asyncio.sleep(CHECK_S)

    async def check(self) -> None:
        before, self._refusals = self._refusals, self._blobs.refusals
        self._checks_since_refusal = (
            0 if self._refusals > before else self._checks_since_refusal + 1
        )
        free, reserve = await on_blob_thread(self._blobs.space)
        self.space = DiskSpace(free, reserve, self._checks_since_refusal < REFUSED_CHECKS)
        self._low = self._low + 1 if low_disk(self._server, self.space) else 0
        if self._low % EXPIRY_CHECKS == 1:
            await self._expire_early()
        if self._low or free - reserve < MAX_PACK_BYTES:
            self.on_shortage()

    async def _expire_early(self) -> None:
        for command in await self._reads.query_with_retries(next_early_expiries, self._clock.now()):
            await self._proposer.propose(command)
            log.warning("%s", describe_early_expiry(command.name))
