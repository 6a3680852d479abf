"""Passes a read on to the other servers, when the leader can't get a copy of its own in time."""

from __future__ import annotations

import asyncio

from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft.replica import RaftReplica
from grampus.errors import GrampusError
from grampus.protocol import BlobPiece, GetBlob
from grampus.server.maintenance.blob_sender import PIECE_TIMEOUT_S


async def relay_read(replica: RaftReplica, peers: Peers, message: GetBlob) -> BlobPiece | None:
    """Implements `Relay`. It asks all servers at once, because one of them may be frozen."""

    async def ask(id: int) -> BlobPiece | None:
        try:
            answer = await peers.request(id, message, PIECE_TIMEOUT_S, bulk=True)
        except GrampusError:
            return None
        return answer if isinstance(answer, BlobPiece) and answer.size >= 0 else None

    if not replica.is_leader:  # The readers of a follower turn to the leader.
        return None
    others = [each.id for each in replica.members.servers if each.id != replica.id]
    async with asyncio.TaskGroup() as group:
        asked = [group.create_task(ask(id)) for id in others]
        for answer in asyncio.as_completed(asked):
            if (piece := await answer) is not None:
                for each in asked:
                    each.cancel()
                return piece
    return None
