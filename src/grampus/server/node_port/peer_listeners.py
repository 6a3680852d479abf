"""Asks the other servers who is listening to a topic there."""

from __future__ import annotations

import asyncio

from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft.replica import RaftReplica
from grampus.errors import GrampusError
from grampus.protocol.listeners import GetListeners, Listeners

TIMEOUT_S = 1.0


async def ask_peers(replica: RaftReplica, peers: Peers, topic: str) -> dict[str, Listeners | None]:
    """Implements `api.topic_listeners.AskOthers`."""

    async def ask(id: int) -> Listeners | None:
        if not peers.is_connected(id):
            return None
        try:
            answer = await peers.request(id, GetListeners(topic), TIMEOUT_S)
        except GrampusError:
            return None
        return answer if isinstance(answer, Listeners) else None

    others = [member for member in replica.members.servers if member.id != replica.id]
    answers = await asyncio.gather(*(ask(member.id) for member in others))
    return {member.name: answer for member, answer in zip(others, answers, strict=True)}
