"""Reaches the other servers of a cluster, and its workers through the leader."""

from __future__ import annotations

from functools import partial

from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft.replica import RaftReplica
from grampus.errors import NoQuorum, ServerUnreachable
from grampus.protocol import GetDiagnostics, Message
from grampus.server.diagnostics.questions import NODE_TIMEOUT_S, Node


class OtherServers:
    def __init__(self, replica: RaftReplica, peers: Peers) -> None:
        self._replica = replica
        self._peers = peers

    def nodes(self) -> list[Node]:
        members = self._replica.members
        return [
            Node("server", member.name, partial(self._ask_server, member.id))
            for member in members.servers
            if member.id != self._replica.id and member.id not in members.lost
        ]

    async def ask_leader(self, question: GetDiagnostics) -> Message:
        if not self._replica.leader_id:
            raise NoQuorum("workers are reached through the leader, and there is none")
        who = "workers are reached through the leader, which"
        return await self._ask(self._replica.leader_id, who, question)

    async def _ask_server(self, id: int, limit: int) -> Message:
        return await self._ask(id, "it", GetDiagnostics(limit))

    async def _ask(self, id: int, who: str, question: GetDiagnostics) -> Message:
        if not self._peers.is_connected(id):
            why = self._peers.last_error(id)
            raise ServerUnreachable(f"{who} is not connected" + (f": {why}" if why else ""))
        return await self._peers.request(id, question, NODE_TIMEOUT_S, bulk=True)
