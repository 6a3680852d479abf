"""Announces the state of a server: when it is ready, its address and its load, and why it stops.

A leader transfers leadership before it stops.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Sequence

from grampus.clock import SystemClock
from grampus.cluster.monitor import keep_registered, server_key
from grampus.cluster.server_side.key_handler import KEYS
from grampus.config import Listen
from grampus.consensus.members import LEFT_BEHIND, ROLLED_BACK, NotMember, explain_refusal
from grampus.consensus.membership.controller import MembershipController
from grampus.consensus.membership.status import BEHIND_ENTRIES
from grampus.consensus.raft.replica import RaftReplica
from grampus.domain.cluster.member import Member
from grampus.domain.health.files import TO_JOIN_AGAIN
from grampus.errors import GrampusError, NoQuorum
from grampus.protocol import ClusterRequest
from grampus.server.bootstrap.identity import ServerIdentity
from grampus.server.bootstrap.joining import request_admission
from grampus.server.maintenance.blob_repair import BlobRepair
from grampus.server.maintenance.tls import ServerTls

#: Time limit for the transfer of leadership before a stop, and how long a removed server continues
#: so that it can answer earlier requests, in seconds.
GRACE_S = 2.0


class ServerLifecycle:
    def __init__(
        self,
        identity: ServerIdentity,
        replica: RaftReplica,
        controller: MembershipController,
        encryption: ServerTls | None,
        blob_repair: BlobRepair,
    ) -> None:
        self._blob_repair = blob_repair
        self._identity = identity
        self._replica = replica
        self._controller = controller
        self._encryption = encryption
        #: Returns where else the other servers may be, in case they have moved too.
        self.more_addresses: Callable[[], Sequence[Listen | Member]] = list
        #: True once it has applied all that was committed before its start.
        self._has_caught_up = False

    def membership_problem(self) -> str:
        """Returns why this server doesn't count for the majority yet, or ""."""
        replica = self._replica
        if replica.id not in replica.members.conf[0]:
            return "this server is not a voter yet"
        if not self._has_caught_up or replica.commit_index - replica.applied_index > BEHIND_ENTRIES:
            return "this server is catching up"
        return self._blob_repair.problem()

    async def report_ready(
        self, url: str, ready: Callable[[str], None], waits: Callable[[str], None]
    ) -> None:
        """Calls `ready` with the URL of the API after the first read barrier has passed. Until then
        `waits` gets the reason of the delay, at growing intervals of up to 30 s."""
        patience = 1.0
        while True:
            try:
                await self._replica.read_barrier()
                break
            except NoQuorum as error:
                waits(f"{error}{self._advice_on_moving()}")
                await asyncio.sleep(patience)
                patience = min(2 * patience, 30.0)
        self._has_caught_up = True
        ready(url)

    def _advice_on_moving(self) -> str:
        me = self._identity.me
        known = self._replica.known_members.find(me.id)
        if known is None or known.address == me.address or self.more_addresses():
            return ""
        return "; if the other servers have new addresses too, pass those with --join"

    async def announce_address(self) -> None:
        """Reports a changed address of this server to the others, until the member list contains
        it. Before that, they cannot connect to this server, and may therefore lack a majority, and
        a server that has just joined gets no ledger."""
        replica, me = self._replica, self._identity.me
        while replica.known_members.find(me.id) not in (None, me):
            if replica.is_leader:
                with contextlib.suppress(GrampusError):
                    await self._controller.forward(ClusterRequest("admit", member=me))
            else:
                others = [m for m in replica.known_members.servers if m.id != me.id]
                addresses = {(x.host, x.node_port) for x in (*others, *self.more_addresses())}
                # Even without a leader, each server that it reaches learns where to connect.
                await asyncio.gather(*map(self._announce_to, addresses - {(me.host, me.node_port)}))
            await asyncio.sleep(1.0)

    async def _announce_to(self, address: tuple[str, int]) -> None:
        with contextlib.suppress(GrampusError):
            await request_admission(self._identity, [address])

    async def keep_registered(
        self,
        problems: Callable[[], dict[str, object]],
        gateway_at: Callable[[str], str | None],
    ) -> None:
        """Keeps this server in the list of servers that clients see, by an ephemeral key. It also
        publishes the number of missing blobs, whether this server leads, and problems with copies
        of logs and with streams."""
        identity, clock, encryption = self._identity, SystemClock(), self._encryption
        me, replica = identity.me, self._replica
        scheme = "http" if encryption is None else "https"
        about = {
            "name": me.name, "host": me.host, "port": me.port, "node_port": me.node_port,
            "pid": os.getpid(), "address": f"{scheme}://{Listen(me.host, me.port)}",
        }  # fmt: skip
        await keep_registered(
            server_key(me.name), about, [(me.host, me.node_port)], lambda: identity.hello(KEYS),
            clock, os.urandom, None if encryption is None else encryption.nodes,
            lambda: {
                "lacks": self._blob_repair.report().lacks,
                "leads": replica.term if replica.is_leader else 0,
                "gateway": gateway_at(me.host), **problems(),
            },
        )  # fmt: skip

    async def stop_when_removed(self, void: Awaitable[str]) -> None:
        """Raises NotMember after this server has learned that it is not a member any more.

        It waits `GRACE_S` seconds first, so that the client that removed it gets an answer. A
        server that the cluster has left behind by a recovery has no request to answer, and stops at
        once."""
        reason = await void
        if reason != LEFT_BEHIND:
            await asyncio.sleep(GRACE_S)
        raise NotMember(with_advice(reason, self._identity.me.name))

    async def transfer_leadership(self) -> None:
        """Transfers leadership to another voter, so that the cluster does not have to wait for an
        election when this server stops."""
        replica = self._replica
        if not replica.is_leader or not self._controller.transfer_candidates():
            return
        with contextlib.suppress(GrampusError, TimeoutError):
            async with asyncio.timeout(GRACE_S):
                await self._controller.transfer_leadership(replica.term)


def with_advice(reason: str, name: str) -> str:
    """Returns the reason of a stop, with what the user should do."""
    if reason != ROLLED_BACK:
        return explain_refusal(reason)
    return f"{reason}; run on another server: grampus cluster replace {name}. {TO_JOIN_AGAIN}"
