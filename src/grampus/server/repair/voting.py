"""Keeps a server in Raft while its ledger is damaged, until it has fetched another one.

It may be the only server left with some confirmed writes, so it votes, stores entries and can be
elected. As a leader it accepts nothing, and hands over once another voter has its entries.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from pathlib import Path
from typing import NoReturn

from grampus.consensus.members import NotMember
from grampus.consensus.peers.connections import CHUNK_TIMEOUT_S, Peers
from grampus.consensus.peers.rollback_detector import RollbackDetector
from grampus.consensus.raft.replica import RaftReplica
from grampus.consensus.raft.snapshots import RECEIVED_FILE, SnapshotReceiver
from grampus.errors import GrampusError, NotLeader, Refused
from grampus.protocol import GetLedger, LedgerPiece
from grampus.protocol.vitals import DAMAGED
from grampus.server.repair.ledger_care import LedgerFacts
from grampus.server.repair.ledger_switch import LedgerReady
from grampus.server.repair.lending import KEPT_S
from grampus.storage.generation import Generation
from grampus.storage.sqlite import StorageFailed
from grampus.storage.wal.disk import Disk

log = logging.getLogger("grampus.repair")

#: Seconds between two looks, between two log lines about a delay, and that one transfer may take.
POLL_S, REPORT_S, TRANSFER_TIMEOUT_S = 0.25, 30.0, 3600.0
#: No entry can be deleted without a ledger, and all of them are in memory.
MAX_SKIPPED_BYTES = 512 * 1024 * 1024


class NoLedger:
    """Implements `Replicated`. It follows the members, and skips all commands."""

    def __init__(self, facts: LedgerFacts) -> None:
        self.applied_index = facts.index
        self.members = facts.members.encode()
        self._damage = facts.damage
        self._skipped_bytes = 0

    def apply(
        self, index: int, term: int, commands: Sequence[bytes]
    ) -> tuple[list[object], list[object]]:
        self._skipped_bytes += sum(map(len, commands))
        if self._skipped_bytes > MAX_SKIPPED_BYTES:
            raise StorageFailed(
                f"{self._damage}, and no other ledger has arrived in time: replace this server"
                " with grampus cluster replace"
            )
        self.applied_index = index
        return [None] * len(commands), []

    def apply_members(self, index: int, term: int, members: bytes) -> None:
        self.applied_index, self.members = index, members

    def one_transaction(self) -> AbstractContextManager[None]:
        return nullcontext()

    def checkpoint_part(self) -> None:
        return None

    def checkpoint(self) -> None:
        """Nothing becomes durable, so the whole log is kept."""

    def snapshot(self, path: Path) -> NoReturn:
        raise StorageFailed(self._damage)


class LedgerRepair:
    def __init__(
        self, replica: RaftReplica, peers: Peers, generation: Generation, disk: Disk
    ) -> None:
        """The state machine of `replica` is a `NoLedger`."""
        self._replica = replica
        self._peers = peers
        self._generation = generation
        self._receiver = SnapshotReceiver(generation.folder / "repair", generation, disk)
        self._first_index = replica.applied_index
        peers.vitals.replica, peers.vitals.ledger = replica, DAMAGED

    async def run(self, detector: RollbackDetector) -> None:
        """Ends with a group of LedgerReady, SnapshotInstalled, or a failure."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._replica.run())
            group.create_task(detector.run(self._peers.send_stamp))
            group.create_task(self._fetch())
            while not (reason := self._replica.removal_reason()):
                await self._hand_over()
                await asyncio.sleep(POLL_S)
            raise NotMember(reason)

    async def _hand_over(self) -> None:
        replica, vitals = self._replica, self._peers.vitals
        for id, (matched, _, _, _, is_active, _) in replica.peer_progress.items():
            is_fit = id != replica.id and is_active and vitals.ledger_of(id) != DAMAGED
            if is_fit and id in replica.members.conf[0] and matched == replica.last_index:
                with suppress(NotLeader):
                    await replica.transfer_leadership(id)
                return

    async def _fetch(self) -> NoReturn:
        loop = asyncio.get_running_loop()
        report_at = loop.time() + REPORT_S
        while True:
            obstacles = []
            for id, name in self._sources():
                try:
                    async with asyncio.timeout(TRANSFER_TIMEOUT_S):
                        index = await self._fetch_from(id)
                except (GrampusError, TimeoutError) as error:
                    obstacles.append(f"server {name}: {str(error) or 'it takes too long'}")
                else:
                    what = f"the ledger is repaired from server {name}"
                    file = self._receiver.folder / RECEIVED_FILE
                    raise LedgerReady(what, self._generation, file, index)
            if loop.time() >= report_at:
                report_at = loop.time() + REPORT_S
                log.error("the ledger is still damaged: %s", "; ".join(obstacles) or _NO_SOURCE)
            await asyncio.sleep(4 * POLL_S if obstacles else POLL_S)

    def _sources(self) -> list[tuple[int, str]]:
        """Returns the ids and names of the servers that have a ledger."""
        return [
            (member.id, member.name)
            for member in self._replica.members.servers
            if self._peers.vitals.ledger_of(member.id) not in ("", DAMAGED)
        ]

    async def _fetch_from(self, id: int) -> int:
        """Returns the last index of the received ledger, once this server's log reaches it."""
        offset, piece = 0, LedgerPiece()
        while not piece.last:
            request = GetLedger(self._first_index, offset)
            answer = await self._peers.request(id, request, CHUNK_TIMEOUT_S, bulk=True)
            assert isinstance(answer, LedgerPiece)
            piece = answer
            if not piece.manifest:
                await asyncio.sleep(POLL_S)
            elif not await self._receiver.receive(piece.manifest, offset, piece.data, piece.last):
                await asyncio.sleep(3 * KEPT_S)  # Then it makes another copy.
                raise Refused("its copy has arrived damaged")
            offset += len(piece.data)
        while True:
            # Until then, the log may have another leader's entry at that index.
            if self._replica.applied_index >= piece.index:
                return piece.index
            await asyncio.sleep(POLL_S)


_NO_SOURCE = (
    "no server with an intact ledger responds. Start or upgrade the others. If all of them are"
    " damaged, keep their folders, and restore a backup with grampus cluster restore"
)
