"""Sends requests for copies of logs to the other servers."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft.replica import RaftReplica
from grampus.protocol import Message


class ServerLogPeers:
    """Implements `repair.Membership` over the connections between servers."""

    def __init__(self, replica: RaftReplica, peers: Peers) -> None:
        self._replica = replica
        self._peers = peers

    def connected(self) -> Sequence[int]:
        return [
            member.id
            for member in self._replica.members.servers
            if member.id != self._replica.id and self._peers.is_connected(member.id)
        ]

    def disconnected(self) -> Sequence[int]:
        others = self.members() - {self._replica.id}
        return [id for id in sorted(others) if not self._peers.is_connected(id)]

    def members(self) -> frozenset[int]:
        members = self._replica.members
        return frozenset(member.id for member in members.servers if member.id not in members.lost)

    def are_all_connected(self) -> bool:
        members = self._replica.members
        return not members.lost and 0 < len(members.servers) - 1 == len(self.connected())

    def name_of(self, id: int) -> str:
        member = self._replica.members.find(id)
        return str(id) if member is None else member.name

    async def request(self, to: int, message: Message, within: float) -> Message:
        return await self._peers.request(to, message, within, bulk=True)
