"""Runs a simulated server that stores, replicates and fetches files, perhaps over a slow link."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any

from grampus.consensus.membership.file_guard import StoredFiles
from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft.replica import RaftReplica
from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.errors import Refused
from grampus.ids import content_hash
from grampus.ledger.notes.commands import ANY, SaveNote
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.protocol import GetBlob, GetBlobs, HasBlob, HasBlobs, Hello, Message, PutBlob, PutBlobs
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.server.maintenance.blob_fetcher import BlobFetcher
from grampus.server.maintenance.blob_repair import BlobRepair
from grampus.server.maintenance.blob_replication import BlobReplicator
from grampus.server.maintenance.blob_survey import BlobSurvey
from grampus.server.node_port.peer_handler import PeerHandler
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.generation import Generation
from tests.support.simulators.cluster.machine import SimLedger
from tests.support.simulators.cluster.node_port import Peer, PeerLane
from tests.support.simulators.cluster.server import CLUSTER, SimServer


async def _without_bucket(hashes: list[str]) -> list[str]:
    return hashes


class FileServer(SimServer):
    async def save(self, content: bytes) -> None:
        """Stores a file as the API stores a note. Raises GrampusError."""
        hash, replica = content_hash(content), self.replica
        assert replica is not None
        await self._replicator.put_many({hash: content})
        await Proposer(replica).propose(SaveNote(0, hash[:16], hash, len(content), ANY, "", ""))

    def _create_files(self, replica: RaftReplica, peers: Peers) -> StoredFiles:
        folder = self.machine.folder
        self._blobs = blobs = LocalBlobStore(folder / "blobs")
        reads = RunReaders(Generation.current(folder).ledger / LEDGER_FILE)
        self._files.callback(reads.close)
        self._replicator = BlobReplicator(blobs, replica, peers, reads)
        self._repair = BlobRepair(
            blobs, replica, peers, BlobSurvey(blobs, reads, _without_bucket),
            BlobFetcher(blobs, peers, self._replicator.fetch),
        )  # fmt: skip
        return self._repair

    def _more_parts(
        self, generation: Generation, replica: RaftReplica, ledger: SimLedger, peers: Peers
    ) -> list[Coroutine[Any, Any, None]]:
        return [self._repair.run()]

    def _create_lane(self, peer_handler: PeerHandler) -> PeerLane:
        return _FileLane(peer_handler, BlobHandler(self._blobs), self)


class _FileLane(PeerLane):
    def __init__(self, peer_handler: PeerHandler, blobs: BlobHandler, server: FileServer) -> None:
        super().__init__(peer_handler, CLUSTER)
        self._blobs, self._machine = blobs, server.machine

    async def on_request(self, connection: Peer, message: Message) -> Message:
        if not isinstance(message, HasBlob | GetBlob | PutBlob | HasBlobs | GetBlobs | PutBlobs):
            return await super().on_request(connection, message)
        assert isinstance(connection.greeting, Hello)
        if reason := self._peer_handler.non_member_reason(connection.greeting):
            raise Refused(reason)
        if isinstance(message, GetBlob | GetBlobs):
            await asyncio.sleep(self._machine.download_s)
        if isinstance(message, HasBlobs | GetBlobs | PutBlobs):
            return await self._blobs.answer_batch(message)
        return await self._blobs.answer(message)
