"""Gives join tokens to nodes that know a shared secret, and makes room for an emptied server."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from grampus.cluster.shared_secret import SharedSecret, wrong_secret
from grampus.consensus.membership.controller import MembershipController
from grampus.consensus.membership.policy import newcomer_refusal
from grampus.consensus.raft.replica import RaftReplica
from grampus.domain.cluster.member import Member
from grampus.errors import ProtocolError, Refused, UsageError
from grampus.protocol import ClusterRequest, GetStanding, GetToken, Message, Standing, TokenResponse
from grampus.rpc.subject import SERVER, WORKER
from grampus.server.bootstrap.assembly import PeerOptions
from grampus.server.bootstrap.assembly_rules import address_refusal, predecessor

log = logging.getLogger("grampus.server")

#: The node uses its token at once.
TOKEN_LIFE_MS = 120_000
#: See `JoinTokenAdmin.make`.
MakeToken = Callable[[str, str, int, str], Awaitable[tuple[str, int]]]


class SecretHandler:
    def __init__(
        self,
        options: PeerOptions,
        standing: Callable[[], Standing],
        replica: RaftReplica,
        controller: MembershipController,
        make_token: MakeToken,
    ) -> None:
        self._options = options
        self._standing = standing
        self._replica = replica
        self._controller = controller
        self._make_token = make_token

    async def answer(self, request: GetStanding | GetToken) -> Message:
        """Raises Unauthorized, Refused and ServerUnreachable."""
        secret = await self._find_secret(request.group)
        if isinstance(request, GetStanding):
            ids = tuple(member.id for member in self._replica.members.servers)
            return secret.answer(request, replace(self._standing(), members=ids))
        secret.verify(request.proof, "token", self._standing().authority)
        if request.group:
            text, _ = await self._make_token(WORKER, "", TOKEN_LIFE_MS, request.group)
        elif request.member is not None:
            await self._make_room(request.member, request.seen)
            text, _ = await self._make_token(SERVER, request.member.name, TOKEN_LIFE_MS, "")
        else:
            raise ProtocolError("GetToken must name a group or a server")
        return TokenResponse(text)

    async def _find_secret(self, group: str) -> SharedSecret:
        """Reads a group's file each time, so that changing it revokes the old secret."""
        if not group:
            return self._options.secret
        try:
            return await asyncio.to_thread(self._options.read_worker_secret, group)
        except UsageError as error:
            log.info("a worker cannot join with a secret: %s", error)
            raise wrong_secret(group) from None

    async def _make_room(self, newcomer: Member, seen: tuple[int, ...]) -> None:
        replica = self._replica
        await replica.read_barrier()
        if reason := address_refusal(replica.members, newcomer):
            raise Refused(reason)
        if (old := predecessor(replica.members, newcomer, seen)) is not None:
            await self._controller.forward(ClusterRequest("replace", old.name, old))
            await replica.read_barrier()
        if reason := newcomer_refusal(replica.members, newcomer.id, newcomer.name):
            raise Refused(reason)
