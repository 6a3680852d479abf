"""Exchanges a shared secret for a join token.

The secret is older than the cluster, so it can't name the authority as a token does. A server
therefore signs its authority's certificate and the node's nonce with the secret. The node then
connects again, trusting only that authority. The secret itself is never sent.
"""

from __future__ import annotations

import asyncio
import hmac
import os
from collections.abc import Sequence
from pathlib import Path

import msgspec
from msgspec import Struct

from grampus.cluster.admission import JOIN
from grampus.cluster.join_handler import JOIN_FRAME
from grampus.cluster.join_token import JoinToken, parse
from grampus.cluster.joining import ANSWER_TIMEOUT_S
from grampus.config import Listen
from grampus.domain.cluster.member import Member
from grampus.errors import (
    GrampusError,
    ProtocolError,
    ServerUnreachable,
    Unauthorized,
    UsageError,
    first_error,
)
from grampus.protocol import (
    HELLO_TIMEOUT,
    PROTOCOL_VERSION,
    GetStanding,
    GetToken,
    Hello,
    Message,
    SignedStanding,
    Standing,
    TokenResponse,
    accept_welcome,
)
from grampus.rpc.client import ResponsesOnly, connect
from grampus.rpc.dialer import OUTBOUND
from grampus.rpc.tls import Tls, pinned_tls, unverified_tls
from grampus.rpc.wire.codec import Codec

MIN_LENGTH, MAX_LENGTH = 32, 1024


class SharedSecret(Struct, frozen=True):
    """The secret of the servers, or that of a `group` of workers."""

    value: bytes
    group: str = ""

    def __repr__(self) -> str:
        return f"SharedSecret(group={self.group!r})"

    def sign(self, purpose: str, *parts: bytes) -> bytes:
        signed = msgspec.msgpack.encode([purpose, self.group, *parts])
        return hmac.digest(self.value, signed, "sha256")

    def verify(self, proof: bytes, purpose: str, *parts: bytes) -> None:
        """Raises Unauthorized unless `proof` was signed with the same secret."""
        if not hmac.compare_digest(proof, self.sign(purpose, *parts)):
            raise wrong_secret(self.group)

    def answer(self, question: GetStanding, standing: Standing) -> SignedStanding:
        """Signs the standing for a node that knows this secret. Raises Unauthorized."""
        self.verify(question.proof, "question", question.nonce)
        body = msgspec.msgpack.encode(standing)
        return SignedStanding(body, self.sign("standing", question.nonce, body))


def wrong_secret(group: str) -> Unauthorized:
    if not group:
        return Unauthorized("the secrets differ: give all servers the same --secret-file")
    return Unauthorized(
        f"this isn't the secret of the group {group:.63}: --secret-file must match the file with"
        " the group's name in the servers' --worker-secrets folder"
    )


def read_secret(path: Path, group: str = "") -> SharedSecret:
    """Raises UsageError. Any file mode is accepted, because platforms choose it for a mount."""
    try:
        with path.open("rb") as file:
            value = file.read(2 * MAX_LENGTH).strip()
    except OSError as error:
        raise UsageError(f"the secret file {path} cannot be read: {error.strerror}") from error
    if value.startswith(b"grampus-join."):
        raise UsageError(f"{path} contains a join token: pass it with --token-file")
    if not MIN_LENGTH <= len(value) <= MAX_LENGTH:
        raise UsageError(
            f"{path} must contain {MIN_LENGTH} to {MAX_LENGTH} random characters. Create it with:"
            " openssl rand -hex 32"
        )
    return SharedSecret(value, group)


async def request_standing(server: Listen, secret: SharedSecret) -> Standing:
    """Raises Unauthorized if the server has another secret, and other GrampusErrors."""
    nonce = os.urandom(32)
    question = GetStanding(secret.group, nonce, secret.sign("question", nonce))
    answer = await _request(server, unverified_tls(), question)
    if not isinstance(answer, SignedStanding):
        raise ProtocolError(f"GetStanding got the unexpected response {type(answer).__name__}")
    secret.verify(answer.proof, "standing", nonce, answer.body)
    return msgspec.msgpack.decode(answer.body, type=Standing)


async def request_token(
    server: Listen, standing: Standing, secret: SharedSecret, member: Member | None = None
) -> JoinToken:
    """Returns a token for the server `member`, or for a worker. Raises GrampusError."""
    proof = secret.sign("token", standing.authority)
    question = GetToken(secret.group, proof, member, standing.members)
    answer = await _request(server, pinned_tls(standing.authority), question)
    if not isinstance(answer, TokenResponse):
        raise ProtocolError(f"GetToken got the unexpected response {type(answer).__name__}")
    return parse(answer.text)


async def request_worker_token(
    servers: Sequence[tuple[str, int]], secret: SharedSecret
) -> tuple[tuple[str, int], JoinToken]:
    """Returns the first server that has given a token, and the token.

    Raises Unauthorized if none has and one rejects the secret, else ServerUnreachable."""
    failures, rejection = [], None
    for address in servers:
        server = Listen.of_nodes(*address)
        try:
            standing = await request_standing(server, secret)
            return address, await request_token(server, standing, secret)
        except Unauthorized as error:
            rejection = error  # A new secret may have reached only some of the servers.
        except GrampusError as error:
            failures.append(f"{server}: {error}")
    raise rejection or ServerUnreachable("\n  ".join(["no server lets this node join:", *failures]))


async def _request(server: Listen, tls: Tls, question: Message) -> Message:
    hello = Hello(PROTOCOL_VERSION, "control", JOIN, "", "", "")
    try:
        async with asyncio.TaskGroup() as tasks:
            connection, _ = await connect(
                server.host, server.node_port, Codec[Message](Message), ResponsesOnly(), hello,
                accept_welcome(JOIN_FRAME, "the server does not let anybody join"), HELLO_TIMEOUT,
                tasks=tasks, tls=tls, dialer=OUTBOUND,
            )  # fmt: skip
            try:
                return await connection.request(question, ANSWER_TIMEOUT_S)
            finally:
                connection.close("the request is finished")
    except ExceptionGroup as group:
        raise first_error(group) from None
