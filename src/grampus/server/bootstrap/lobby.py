"""Answers on the node port while a server with `--peers` belongs to no cluster."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import AsyncIterator, Iterator

from grampus.cluster.admission import JOIN
from grampus.cluster.join_handler import JOIN_FRAME, JOIN_TIMEOUT
from grampus.cluster.shared_secret import SharedSecret
from grampus.config import Listen
from grampus.errors import ServerUnreachable, first_error
from grampus.protocol import (
    PROTOCOL_VERSION,
    GetStanding,
    Goodbye,
    Hello,
    Message,
    Standing,
    Welcome,
)
from grampus.rpc.client import ResponsesOnly
from grampus.rpc.connection import Connection
from grampus.rpc.server import Server
from grampus.rpc.subject import Subject
from grampus.rpc.tls import Tls
from grampus.rpc.wire.codec import Codec

_NOT_YET = "this server is still waiting for its peers"


class Lobby(ResponsesOnly[Message]):
    """Tells the peers that this server is empty, and everybody else to try again."""

    def __init__(self, address: str, peers: tuple[str, ...], secret: SharedSecret) -> None:
        self._address = address
        self._peers = peers
        self._secret = secret
        self._vacancy = _new_vacancy()

    @contextlib.asynccontextmanager
    async def listening(self, listen: Listen, tls: Tls | None) -> AsyncIterator[None]:
        try:
            async with asyncio.TaskGroup() as tasks:
                # Members keep trying this address, and reject its temporary certificate.
                server = Server(
                    Codec[Message](Message), self, self._greet, tasks, on_opened=_close_later,
                    tls=tls, log_failed_handshakes=False,
                )  # fmt: skip
                await server.start(listen.host, listen.node_port)
                try:
                    yield
                finally:
                    with contextlib.suppress(TimeoutError):
                        await server.close()
        except ExceptionGroup as group:
            raise first_error(group) from None

    @contextlib.contextmanager
    def joining(self) -> Iterator[None]:
        """Ends the vacancy. A new one begins only if the block fails."""
        self._vacancy = 0
        try:
            yield
        except Exception:
            self._vacancy = _new_vacancy()
            raise

    def _greet(
        self, hello: Message, peer: str, subject: Subject | None
    ) -> tuple[Message, bool, int]:
        if isinstance(hello, Hello) and hello.role == JOIN:
            return Welcome(PROTOCOL_VERSION, "", ""), True, JOIN_FRAME
        return Goodbye(_NOT_YET), False, 0

    async def on_request(self, connection: Connection[Message], message: Message) -> Message:
        if not isinstance(message, GetStanding) or message.group:
            raise ServerUnreachable(_NOT_YET)
        standing = Standing(self._address, peers=self._peers, vacancy=self._vacancy)
        return self._secret.answer(message, standing)


def _new_vacancy() -> int:
    return 1 + secrets.randbits(62)


def _close_later(connection: Connection[Message]) -> None:
    asyncio.get_running_loop().call_later(JOIN_TIMEOUT, connection.close, "its time is up")
