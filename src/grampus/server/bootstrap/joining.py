"""Joins an existing cluster: turns an empty data folder into that of one more server.

The server gets its certificate first, then its admission as a member.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Sequence

from grampus.cluster.join_token import JoinToken
from grampus.cluster.joining import Newcomer, join
from grampus.config import Listen
from grampus.consensus.initial_members import write_initial_members
from grampus.consensus.members import Members, explain_refusal
from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.domain.cluster.member import Member
from grampus.domain.scalars.loopback import is_local_host
from grampus.errors import (
    FolderError,
    ProtocolError,
    ServerUnreachable,
    UsageError,
    VersionMismatch,
    first_error,
)
from grampus.ledger import versions
from grampus.ledger.migrations.old_files import release_of
from grampus.protocol import (
    CONTROL_FRAME,
    HELLO_TIMEOUT,
    ClusterRequest,
    ClusterResponse,
    Goodbye,
    Message,
    Welcome,
    accept_welcome,
)
from grampus.rpc.address import names_of
from grampus.rpc.client import ResponsesOnly, connect
from grampus.rpc.subject import SERVER
from grampus.rpc.tls import Tls
from grampus.rpc.wire.codec import Codec
from grampus.server.bootstrap.identity import ServerIdentity, read_identity
from grampus.storage.data_folder import DataFolder
from grampus.storage.generation import Generation
from grampus.storage.wal.disk import Disk

log = logging.getLogger("grampus.server")

#: How long a server may take to admit this one, in seconds. Admission commits a change of members.
ADMISSION_TIMEOUT_S = 20.0


async def join_cluster(
    folder: DataFolder, me: Member, join_at: Sequence[Listen], token: JoinToken | None
) -> ServerIdentity:
    """Joins the cluster of the servers at `join_at`, and returns the identity of this one.

    It exchanges the token for credentials, then requests admission. Both steps can be repeated
    after an interruption. Raises UsageError, FolderError, Refused, ServerUnreachable."""
    path = folder.path
    if (Generation.current(path).ledger / LEDGER_FILE).exists():
        raise FolderError(f"{path} has runs of its own: join with an empty folder")
    if token is None:
        raise UsageError("joining needs a token: create one with grampus cluster token")
    if not token.encrypted and not is_local_host(me.host):
        raise UsageError(
            f"this cluster is of one machine: its join tokens are for 127.0.0.1, not {me.host}"
        )
    newcomer = Newcomer(
        path,
        SERVER,
        me.name,
        f"{me.host}:{me.node_port}",
        tuple(names_of(me.host)),
        versions.newest(),
        me.id,
    )
    servers = [(at.host, at.node_port) for at in join_at]
    joined = await join(servers, token, newcomer, os.urandom(32))
    folder.adopt(joined.cluster, joined.history)
    identity = read_identity(folder, joined.history, me)
    members = await request_admission(identity, servers)
    write_initial_members(path, members, Disk())
    log.info("server %s has joined cluster %s", me.name, joined.cluster)
    return identity


async def request_admission(
    identity: ServerIdentity, servers: Sequence[tuple[str, int]]
) -> Members:
    """Asks the cluster to add this server, or to store its new address if it is a member. Returns
    the members afterwards. The first server that answers is used.

    Raises Refused, ServerUnreachable."""
    tried: list[str] = []
    for host, port in servers:
        try:
            request = ClusterRequest("admit", member=identity.me)
            answer = await ask_server((host, port), request, identity, identity.tls())
            return Members.decode(answer.members)
        except ServerUnreachable as error:
            tried.append(f"{Listen.of_nodes(host, port)}: {error}")
    raise ServerUnreachable("\n  ".join(["no server has admitted this one:", *tried]))


async def ask_server(
    at: tuple[str, int], request: ClusterRequest, identity: ServerIdentity, tls: Tls | None
) -> ClusterResponse:
    """Sends a request over a connection of its own."""
    try:
        async with asyncio.TaskGroup() as tasks:
            connection, _ = await connect(
                *at, Codec[Message](Message), ResponsesOnly(), identity.hello("control"), _accept,
                HELLO_TIMEOUT, tasks=tasks, tls=tls,
            )  # fmt: skip
            try:
                answer = await connection.request(request, ADMISSION_TIMEOUT_S)
            finally:
                connection.close("the request is finished")
                await connection.wait_closed()
    except ExceptionGroup as group:
        raise first_error(group) from None  # the only one: no other task runs in the group
    if not isinstance(answer, ClusterResponse):
        raise ProtocolError(f"ClusterRequest got the unexpected response {type(answer).__name__}")
    return answer


def _accept(answer: Message) -> int:
    if isinstance(answer, Goodbye):
        raise FolderError(f"the cluster refuses this server: {explain_refusal(answer.reason)}")
    if isinstance(answer, Welcome) and 0 < answer.apply < versions.OLDEST_APPLIED:
        raise VersionMismatch(
            f"the cluster runs Grampus {release_of(answer.apply)}, which is too old for this"
            " server: upgrade the cluster first, or join with its release"
        )
    return accept_welcome(CONTROL_FRAME, "the cluster refuses this server")(answer)
