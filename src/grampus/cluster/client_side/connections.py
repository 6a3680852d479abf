"""Opens the connections of a client to the servers, one to each server when it is needed.

This module repeats no attempt. A caller that needs a connection while it is being opened waits for
the same attempt, and gets the same error if it fails. The attempt continues if its callers give up,
so that a busy server does not have to begin the handshake again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from grampus.cluster.client_side.server_selection import Address
from grampus.errors import ServerUnreachable
from grampus.protocol import KEYS_FRAME, Goodbye, Hello, Message, accept_welcome
from grampus.rpc.client import ResponsesOnly, connect
from grampus.rpc.connection import Connection
from grampus.rpc.dialer import DIRECT, Dialer
from grampus.rpc.wire.codec import Codec

if TYPE_CHECKING:
    from grampus.rpc.tls import Tls

Peer = Connection[Message]
#: Timeout in seconds for connecting, until the server has shown that it is alive.
CONNECT_TIMEOUT_S = 1.5
_CLOSED = "this client is closed"


class ServerConnections:
    """The connections of one client. They run in `tasks`. `opened` is awaited for each new one
    before its first use.
    """

    def __init__(
        self,
        hello: Callable[[], Hello],
        opened: Callable[[Peer], Awaitable[None]],
        tasks: asyncio.TaskGroup,
        tls: Tls | None,
        dialer: Dialer = DIRECT,
    ) -> None:
        self._dialer = dialer
        self._hello = hello
        self._opened = opened
        self._tasks = tasks
        self._tls = tls
        self._codec: Codec[Message] = Codec(Message)
        self._connections: dict[Address, Peer] = {}
        self._opening: dict[Address, asyncio.Task[Peer | Exception]] = {}
        self._closed = False

    async def get(self, address: Address) -> Peer:
        """Returns the connection to a server. Raises ServerUnreachable or NotAdmitted."""
        connection = self._connections.get(address)
        if connection is not None and not connection.closed:
            return connection
        if self._closed:
            raise ServerUnreachable(_CLOSED)
        opening = self._opening.get(address)
        if opening is None or opening.done():
            attempt = self._open(address)
            try:
                opening = self._opening[address] = self._tasks.create_task(attempt)
            except RuntimeError:  # The owner of the tasks is closing.
                attempt.close()
                raise ServerUnreachable(_CLOSED) from None
        await asyncio.wait([opening])
        result = ServerUnreachable(_CLOSED) if opening.cancelled() else opening.result()
        if isinstance(result, Exception):
            raise result
        return result

    async def _open(self, address: Address) -> Peer | Exception:
        """Returns an error instead of raising it, which would end all of `tasks`."""
        refusal = "the server does not let this client in"
        accept = accept_welcome(KEYS_FRAME, refusal, ServerUnreachable)
        connection: Peer | None = None
        try:
            connection, _ = await connect(
                *address, self._codec, _KeysHandler(), self._hello(),
                accept, CONNECT_TIMEOUT_S, tasks=self._tasks, tls=self._tls, patient=True,
                dialer=self._dialer,
            )  # fmt: skip
            await self._opened(connection)
        except BaseException as error:
            if connection is not None:
                connection.close("it was not used")
            if isinstance(error, Exception):
                return error
            raise
        finally:
            del self._opening[address]
        self._connections[address] = connection
        return connection

    def keep_only(self, addresses: tuple[Address, ...]) -> None:
        """Closes the connections to all other addresses, which no longer belong to the cluster."""
        for address in [each for each in self._connections if each not in addresses]:
            self._connections.pop(address).close("it is not a server of the cluster any more")

    def close(self, reason: str) -> None:
        self._closed = True
        for opening in self._opening.values():
            opening.cancel()
        for connection in self._connections.values():
            connection.close(reason)


class _KeysHandler(ResponsesOnly[Message]):
    """Accepts responses, and a Goodbye by which the server ends the connection."""

    def on_messages(self, connection: Peer, batch: list[Message]) -> None:
        for message in batch:
            if not isinstance(message, Goodbye):
                super().on_messages(connection, batch)
            else:
                connection.close(f"the server says goodbye: {message.reason}")
