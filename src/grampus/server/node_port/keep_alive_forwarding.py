"""Forwards the keep-alives of sessions to the leader, when they arrive over HTTP at another server.

Only the leader can confirm that a session is alive. Its answer is returned unchanged. There is no
retry, because the client knows how much time its session has left, and can ask another server.
"""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress

from grampus.clock import SystemClock
from grampus.cluster.client import ClusterClient
from grampus.cluster.server_side.key_handler import KEYS
from grampus.cluster.server_side.server import ClusterServer
from grampus.consensus.raft.replica import RaftReplica
from grampus.rpc.tls import Tls
from grampus.server.bootstrap.identity import ServerIdentity

#: How long the leader may take to confirm a keep-alive, in seconds.
TIMEOUT_S = 2.5
#: How long a keep-alive waits for the end of an election, in seconds.
ELECTION_TIMEOUT_S = 0.2


class KeepAliveForwarder:
    """Sender of keep-alives to the leader. Its connections run in `tasks` until `close`."""

    def __init__(
        self,
        keys: ClusterServer,
        replica: RaftReplica,
        identity: ServerIdentity,
        tasks: asyncio.TaskGroup,
        tls: Tls | None,
    ) -> None:
        self._keys = keys
        self._replica = replica
        me = identity.me
        self._client = ClusterClient(
            [(me.host, me.node_port)], lambda: identity.hello(KEYS), SystemClock(), os.urandom,
            tasks, tls,
        )  # fmt: skip

    async def keep_alive(self, session: int) -> None:
        """Extends a session. Raises SessionUnknown, or another GrampusError if the leader has not
        confirmed it."""
        replica = self._replica
        # A frozen leader would keep the request until after its successor is elected.
        await replica.wait_out_doubt()
        with suppress(TimeoutError):
            async with asyncio.timeout(ELECTION_TIMEOUT_S):
                await replica.wait_for_leader()
        if replica.is_leader:
            await self._keys.keep_alive(session)
            return
        if leader := replica.members.find(replica.leader_id):
            self._client.set_leader((leader.host, leader.node_port))
        await self._client.keep_alive(session, TIMEOUT_S)

    def close(self) -> None:
        self._client.close()
