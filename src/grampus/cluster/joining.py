"""Obtains a certificate or credential for a new node, which has a join token.

The secret of the token is sent only to a server that has proved to belong to the token's cluster.
With TLS the node first requests the authority's certificate from any server, without trusting that
server and without sending a secret. It compares the certificate with the hash in the token, and
then connects again, trusting only that authority. Key and credential are written to the folder
before they are used, so that an interrupted node joins again with the same ones.
"""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import Sequence
from pathlib import Path

from msgspec import Struct

from grampus.cluster.admission import JOIN
from grampus.cluster.credentials import Credentials, read_credentials, write_credentials
from grampus.cluster.join_handler import JOIN_FRAME
from grampus.cluster.join_token import JoinToken, new_secret, secret_hash
from grampus.config import Listen
from grampus.errors import GrampusError, ProtocolError, ServerUnreachable, first_error
from grampus.protocol import (
    HELLO_FRAME,
    HELLO_TIMEOUT,
    PROTOCOL_VERSION,
    AuthorityResponse,
    GetAuthority,
    Hello,
    Join,
    Joined,
    Message,
    accept_welcome,
)
from grampus.rpc.certificates import BadCertificate, authority_hash, first_certificate, request_key
from grampus.rpc.client import ResponsesOnly, connect
from grampus.rpc.connection import Connection
from grampus.rpc.dialer import OUTBOUND
from grampus.rpc.subject import SERVER, Subject
from grampus.rpc.tls import Tls, Untrusted, pinned_tls, unverified_tls
from grampus.rpc.tls_folder import TlsFolder
from grampus.rpc.wire.codec import Codec

#: Timeout of a request in seconds: its proposal may have to wait for an election.
ANSWER_TIMEOUT_S = 10.0


class Newcomer(Struct, frozen=True):
    """A node that wants to join. A worker has no address."""

    data: Path
    role: str
    name: str
    address: str = ""
    #: Further names and addresses of a server.
    hosts: tuple[str, ...] = ()
    #: For a server: the newest apply version that it supports, and its Raft id.
    apply: int = 0
    id: int = 0
    ephemeral: bool = False


async def join(
    servers: Sequence[tuple[str, int]], token: JoinToken, newcomer: Newcomer, entropy: bytes
) -> Joined:
    """Joins the cluster through the first server that answers, and writes the certificate or
    credential to the folder.

    `entropy` is 32 random bytes. Raises Refused when a server refuses, Untrusted when one does not
    belong to the token's cluster, ServerUnreachable when none answers, and FolderError.
    """
    failures: list[str] = []
    for host, port in servers:
        try:
            async with asyncio.TaskGroup() as tasks:
                return await _join_at(host, port, token, newcomer, entropy, tasks)
        except ExceptionGroup as group:
            error = first_error(group)  # the only one: no other task runs in the group
            if not isinstance(error, ServerUnreachable):
                raise error from None
            hint = await _node_port_hint(Listen.of_nodes(host, port), token, newcomer)
            failures.append(f"{Listen.of_nodes(host, port)}: {error}{hint}")
    raise ServerUnreachable("\n  ".join(["no server lets this node join:", *failures]))


async def _node_port_hint(given: Listen, token: JoinToken, newcomer: Newcomer) -> str:
    """Returns a hint if the given port is that for nodes, which is the one after that of --listen;
    otherwise "". No secret is sent."""
    if given.port < 2:
        return ""
    async with asyncio.TaskGroup() as tasks:
        tls = unverified_tls() if token.encrypted else None
        try:
            connection = await _connect(given.host, given.port, newcomer, tls, tasks)
        except GrampusError:
            return ""
        connection.close("this was all")
        await connection.wait_closed()
    right = Listen.of_nodes(given.host, given.port)
    return f"; {given.port} is the port for nodes: give that of the server's --listen, {right}"


async def _join_at(
    host: str,
    port: int,
    token: JoinToken,
    newcomer: Newcomer,
    entropy: bytes,
    tasks: asyncio.TaskGroup,
) -> Joined:
    """Joins the cluster through one server."""
    if not token.encrypted:
        own = _own_credentials(newcomer.data, entropy)
        request = _join(token, newcomer, b"", secret_hash(own.worker))
        joined = _joined(await _request(host, port, newcomer, None, request, tasks))
        if newcomer.role == SERVER:
            write_credentials(newcomer.data, Credentials(joined.credential, own.worker))
        return joined
    answer = await _request(host, port, newcomer, unverified_tls(), GetAuthority(), tasks)
    authority = _verified_authority(answer, token, f"{host}:{port}")
    folder = TlsFolder(newcomer.data)
    csr = folder.request()
    request = _join(token, newcomer, csr, request_key(csr))
    joined = _joined(await _request(host, port, newcomer, pinned_tls(authority), request, tasks))
    expected = Subject(joined.cluster, newcomer.role, newcomer.name, request.key)
    folder.install(joined.certificate, authority, expected, joined.ca_key)
    return joined


def _verified_authority(answer: Message, token: JoinToken, where: str) -> bytes:
    """Returns the certificate of the authority that the token names. Raises Untrusted."""
    if not isinstance(answer, AuthorityResponse):
        raise ProtocolError(f"GetAuthority got the unexpected response {type(answer).__name__}")
    try:
        # Only the certificate that the hash belongs to may be trusted.
        certificate = first_certificate(answer.certificate)
        found = authority_hash(certificate)
    except BadCertificate as error:
        raise Untrusted(
            f"the server at {where} has sent no valid certificate of an authority: {error}"
        ) from error
    if not hmac.compare_digest(found, token.authority):
        raise Untrusted(
            f"the server at {where} is not of the cluster that the join token is for: its"
            f" authority is {found[:16]}..., the token's is {token.authority[:16]}...; the token"
            " was not sent to it"
        )
    return certificate


def _own_credentials(data: Path, entropy: bytes) -> Credentials:
    """Returns the credentials in the folder, created if there are none: a node that joins again
    stays the same.
    """
    own = read_credentials(data)
    if not own.worker:
        own = Credentials(own.server, new_secret(entropy))
        write_credentials(data, own)
    return own


def _join(token: JoinToken, newcomer: Newcomer, request: bytes, key: str) -> Join:
    return Join(
        PROTOCOL_VERSION, token.id, token.secret, newcomer.role, newcomer.name,
        newcomer.address, newcomer.hosts, request, key, newcomer.ephemeral,
    )  # fmt: skip


def _joined(answer: Message) -> Joined:
    if not isinstance(answer, Joined):
        raise ProtocolError(f"Join got the unexpected response {type(answer).__name__}")
    return answer


async def _request(
    host: str,
    port: int,
    newcomer: Newcomer,
    tls: Tls | None,
    question: Message,
    tasks: asyncio.TaskGroup,
) -> Message:
    """Sends one request over a connection of its own and returns the response."""
    connection = await _connect(host, port, newcomer, tls, tasks)
    try:
        return await connection.request(question, ANSWER_TIMEOUT_S)
    finally:
        connection.close("this was all")
        await connection.wait_closed()


async def _connect(
    host: str, port: int, newcomer: Newcomer, tls: Tls | None, tasks: asyncio.TaskGroup
) -> Connection[Message]:
    """Returns a connection over which this node may join."""
    hello = Hello(
        PROTOCOL_VERSION, "control", JOIN, newcomer.name, "", "", id=newcomer.id,
        apply=newcomer.apply,
    )  # fmt: skip
    connection, _ = await connect(
        host, port, Codec[Message](Message), ResponsesOnly(), hello,
        accept_welcome(JOIN_FRAME, "the server does not let anybody join"),
        HELLO_TIMEOUT,
        tasks=tasks, hello_limit=HELLO_FRAME, tls=tls, dialer=OUTBOUND,
    )  # fmt: skip
    return connection
