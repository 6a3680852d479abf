"""Raises an alert when this server's disk has no room for results."""

from __future__ import annotations

import asyncio
import logging

from grampus.clock import Clock
from grampus.errors import GrampusError
from grampus.ledger.apply_versions import LARGE_VALUE_VERSION
from grampus.ledger.commands import Refusal
from grampus.ledger.outputs.commands import ReportFullDisk
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread

log = logging.getLogger("grampus.server")

CHECK_S = 60.0
#: How many checks in a row raise the alert, and how many with room allow the next one.
FULL_CHECKS, FREE_CHECKS = 3, 30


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
        self._refusals = self._full = self._free = 0
        self._has_alerted = False

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            await asyncio.sleep(CHECK_S)
            try:
                await self.check()
            except (GrampusError, OSError) as error:
                log.warning("can't report on the disk for now: %s", error)

    async def check(self) -> None:
        before, self._refusals = self._refusals, self._blobs.refusals
        is_full = self._refusals > before or not await on_blob_thread(self._blobs.spare_bytes)
        self._full, self._free = (self._full + 1, 0) if is_full else (0, self._free + 1)
        if self._free >= FREE_CHECKS:
            self._has_alerted = False
        if self._full < FULL_CHECKS or self._has_alerted:
            return
        if await self._reads.query_with_retries(RunQueries.has_version, LARGE_VALUE_VERSION):
            (answer,) = await self._proposer.propose(
                ReportFullDisk(self._clock.now(), self._server)
            )
            self._has_alerted = not isinstance(answer, Refusal)
