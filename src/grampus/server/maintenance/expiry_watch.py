"""Watches what expires, on every server: it raises alerts, records completed snapshots, and passes
a renewed certificate authority to the other servers."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from grampus.clock import Clock
from grampus.domain.cluster.expiry import Expiring, find_notice
from grampus.errors import GrampusError, Refused
from grampus.ledger.expiry import queries
from grampus.ledger.expiry.commands import RecordSnapshot, ReportExpiry
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.wake_signal import WakeSignal

if TYPE_CHECKING:
    from grampus.server.maintenance.tls import ServerTls

log = logging.getLogger("grampus.server")

CHECK_S = 15.0


class ExpiryWatch:
    """Implements `api.backend.Expiries`."""

    def __init__(self, reads: RunReaders, proposer: Proposer, clock: Clock) -> None:
        self._reads, self._proposer, self._clock = reads, proposer, clock
        #: None on a server without TLS.
        self.tls: ServerTls | None = None
        self._wake = WakeSignal()
        #: The time of a snapshot that the ledger doesn't know of yet.
        self._snapshot: int | None = None

    async def list(self) -> tuple[Expiring, ...]:
        found = await self._reads.query(queries.list_expiring_tokens, self._clock.now())
        found += (await self._reads.query(queries.read_snapshot_rule)).expiring()
        if self.tls is not None:
            found += self.tls.expiring()
        return tuple(sorted(found, key=lambda each: (each.expires, each.name)))

    def on_snapshot(self) -> None:
        """The snapshot's request doesn't wait for the ledger, which may have no majority."""
        self._snapshot = self._clock.now()
        self._wake.set()

    def reissue_authority(self) -> bytes:
        if self.tls is None:
            raise Refused("this node has no certificate authority, because it doesn't use TLS")
        return self.tls.reissue_authority()

    async def adopt_authority(self) -> None:
        if self.tls is not None and (published := await self._reads.query(queries.read_authority)):
            self.tls.adopt_authority(published)

    async def run(self) -> None:
        """Runs until it is cancelled."""
        has_failed = False
        while True:
            await self._wake.wait_at_most(CHECK_S)
            self._wake.clear()
            try:
                await self.check()
                has_failed = False
            except (GrampusError, OSError) as error:
                if not has_failed:
                    log.warning("can't check what expires for now: %s", error)
                has_failed = True

    async def check(self) -> None:
        await self.adopt_authority()
        if (taken := self._snapshot) is not None:
            await self._proposer.propose(RecordSnapshot(taken))
            if self._snapshot == taken:
                self._snapshot = None
        if await self._unreported():
            # A server that is behind may not know of a snapshot, or that a token was revoked.
            await self._proposer.read_barrier()
            await self.adopt_authority()
            for report in await self._unreported():
                await self._proposer.propose(report)

    async def _unreported(self) -> tuple[ReportExpiry, ...]:
        now, reports = self._clock.now(), []
        for item in await self.list():
            if (notice := find_notice(item, now)) is None:
                continue
            if await self._reads.query(queries.has_unreported, notice.key, now):
                reports.append(ReportExpiry(now, notice.key, notice.text))
        return tuple(reports)
