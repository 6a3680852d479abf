"""Gives checksums to a ledger that an earlier release has made, one server after the other."""

from __future__ import annotations

import asyncio
import logging
import shutil

from grampus.consensus.interfaces import Stopped
from grampus.consensus.membership.controller import MembershipController
from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft.replica import RaftReplica
from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.errors import GrampusError, Refused
from grampus.ledger.apply_versions import CHECKSUM_VERSION
from grampus.ledger.ledger import Ledger
from grampus.protocol import GetVitals, Vitals
from grampus.protocol.vitals import CHECKED, DAMAGED, MIGRATING, UNCHECKED
from grampus.server.maintenance.ledger_audit import Audit
from grampus.server.repair.ledger_switch import LedgerReady
from grampus.storage.generation import Generation

log = logging.getLogger("grampus.repair")

#: Seconds in which an upgrade can settle first, and until a failed migration is tried again.
DELAY_S, RETRY_S = 60.0, 600.0
#: Seconds between two looks at the other servers, and how long a finished copy waits for them.
POLL_S, TURN_TIMEOUT_S = 1.0, 60.0


class ChecksumMigration:
    def __init__(
        self,
        generation: Generation,
        ledger: Ledger,
        replica: RaftReplica,
        peers: Peers,
        audit: Audit,
        controller: MembershipController,
    ) -> None:
        self._generation = generation
        self._ledger = ledger
        self._replica = replica
        self._peers = peers
        self._audit = audit
        self._controller = controller
        self._file = generation.folder / "repair" / LEDGER_FILE
        peers.vitals.ledger = CHECKED if ledger.database.has_checksums else MIGRATING

    async def run(self) -> None:
        """Returns if the ledger has checksums. Otherwise it raises LedgerReady in the end."""
        while True:
            await asyncio.to_thread(shutil.rmtree, self._file.parent, ignore_errors=True)
            if self._ledger.database.has_checksums:
                return
            if self._peers.vitals.ledger == UNCHECKED:
                await asyncio.sleep(RETRY_S)
                self._peers.vitals.ledger = MIGRATING
            try:
                index = await self._prepare()
            except Stopped:
                raise
            except (GrampusError, OSError) as error:
                why = str(error) or "the other servers aren't ready"
                log.warning("the ledger gets its checksums later: %s", why)
                self._replica.keep_log_after(None)
                self._peers.vitals.ledger = UNCHECKED  # The next server goes first.
            else:
                raise LedgerReady(
                    "the ledger has got checksums", self._generation, self._file, index
                )

    async def _prepare(self) -> int:
        replica, is_due = self._replica, False
        while not is_due:
            is_due = self._ledger.apply_version >= CHECKSUM_VERSION
            await asyncio.sleep(DELAY_S if is_due else POLL_S)
        await self._wait_for_turn()
        replica.keep_log_after(replica.applied_index)
        index = await asyncio.to_thread(self._copy)
        # Afterward, so that it also finds damage from during the copy.
        if not await self._audit.compare():
            raise Refused(
                "the other voters haven't confirmed its content: see grampus cluster check"
            )
        async with asyncio.timeout(TURN_TIMEOUT_S):
            await self._wait_for_turn()
        if replica.is_leader and self._controller.transfer_candidates():
            await self._controller.transfer_leadership(replica.term)
        return index

    def _copy(self) -> int:
        self._file.parent.mkdir(mode=0o700)
        return self._ledger.copy_with_checksums(self._file)

    async def _wait_for_turn(self) -> None:
        """Waits until the cluster can do without this server for a moment."""
        while True:
            commit = self._replica.commit_index
            await asyncio.sleep(POLL_S)
            others = [id for id in self._replica.members.voters if id != self._replica.id]
            if all([await self._lets_pass(id, commit) for id in others]):
                return

    async def _lets_pass(self, id: int, commit: int) -> bool:
        try:
            vitals = await self._peers.request(id, GetVitals(), 5 * POLL_S)
        except GrampusError:
            return False
        assert isinstance(vitals, Vitals)
        goes_first = vitals.ledger == MIGRATING and id < self._replica.id
        return vitals.applied >= commit and vitals.ledger != DAMAGED and not goes_first
