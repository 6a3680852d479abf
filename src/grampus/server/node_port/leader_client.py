"""Sends requests to the leader, and returns the addresses of the leader and of all servers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from grampus.domain.cluster.member import Member
from grampus.errors import NoQuorum
from grampus.protocol import Message, ReadLog, Traffic
from grampus.protocol.visits import VisitRequest
from grampus.rpc.address import address
from grampus.server.node_port.leader_handler import LeaderRequest

if TYPE_CHECKING:
    from grampus.consensus.peers.connections import Peers
    from grampus.consensus.raft.replica import RaftReplica


class PeerLeaderClient:
    """Implements `LeaderClient` over the connections between servers. Parts of logs and counts of
    requests are large, and use the bulk connection."""

    def __init__(
        self,
        replica: RaftReplica,
        peers: Peers,
        answer_here: Callable[[LeaderRequest], Awaitable[Message]],
    ) -> None:
        """`answer_here` gets the requests while this server is elected, but doesn't lead yet."""
        self._replica = replica
        self._peers = peers
        self._answer_here = answer_here

    async def request_leader(self, message: Message, within: float) -> Message:
        leader = self._replica.leader_id
        if not leader:
            raise NoQuorum("there is no leader right now: try again in a moment")
        if leader == self._replica.id and isinstance(message, LeaderRequest):
            return await self._answer_here(message)
        bulk = isinstance(message, ReadLog | Traffic | VisitRequest)
        return await self._peers.request(leader, message, within, bulk=bulk)


class MemberDirectory:
    """Implements `Directory`: the addresses at which servers listen for nodes."""

    def __init__(self, replica: RaftReplica) -> None:
        self._replica = replica

    def leader(self) -> str:
        member = self._replica.members.find(self._replica.leader_id)
        return "" if member is None else _node_address(member)

    def servers(self) -> tuple[str, ...]:
        return tuple(_node_address(member) for member in self._replica.members.servers)


def _node_address(member: Member) -> str:
    return address(member.host, member.node_port)
