"""Gets this server's gateways their connections to relays that they can't dial.

A worker with endpoints keeps a *line* to each server, and offers its relay there. If the server
can't reach that, the worker is a *caller*: for each connection that a gateway orders, it gets a
ticket, and dials the node port. The gateway takes that socket over, so no request passes through
this process. The ticket proves nothing: the gateway checks the relay's certificate as always.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from grampus.errors import GrampusError, Overloaded, ProtocolError
from grampus.protocol import CallBack, Hello, Message, OfferRelay, RelayChecked
from grampus.rpc.address import host_and_port
from grampus.rpc.connection import Connection
from grampus.rpc.dialer import describe
from grampus.rpc.wire.tickets import TICKET_BYTES
from grampus.system.socket_handover import SERVER_CALLBACKS, accept_next, listen_at, send_socket

#: Seconds to reach a relay, and for a worker to use its ticket.
CHECK_S, TICKET_S = 1.0, 6.0
#: For how many seconds a worker stays a caller without a line, so that it can restart.
GRACE_S = 30.0
_MAX_NAME_BYTES, _MAX_PROBLEM = 1024, 200


@dataclass
class _Line:
    connection: Connection[Message]
    #: The address at which the relay has shown its certificate, while that accepts connections.
    verified: str = ""
    is_checking: bool = False


class Callbacks:
    """The handler of the lane CALLBACKS, on which only workers may be admitted."""

    def __init__(
        self,
        folder: Path,
        verify: Callable[[str, int, str], Awaitable[None]],
        on_callers: Callable[[frozenset[str]], None],
    ) -> None:
        """`verify` raises OSError unless a host and port lead to the relay of a worker."""
        self._folder, self._verify, self._on_callers = folder, verify, on_callers
        self._lines: dict[str, _Line] = {}
        self._callers: frozenset[str] = frozenset()
        self._is_needed = asyncio.Event()
        #: The channel to the gateway that waits, by ticket.
        self._orders: dict[bytes, socket.socket] = {}

    async def on_request(self, connection: Connection[Message], message: Message) -> Message:
        if not isinstance(message, OfferRelay):
            raise ProtocolError("this lane is only for OfferRelay")
        worker = _worker_of(connection)
        line = self._lines.get(worker)
        if line is None or line.connection is not connection:
            line = self._lines[worker] = _Line(connection)
            if message.calls_back:
                self._set_caller(worker, True)
        if line.is_checking:
            raise Overloaded("the last offer is still being checked")
        line.is_checking = True
        try:
            problem = await self._check(worker, message.address, line.verified == message.address)
        finally:
            line.is_checking = False
        line.verified = "" if problem else message.address
        if self._lines.get(worker) is line:
            self._set_caller(worker, bool(problem))
        return RelayChecked(problem)

    async def _check(self, worker: str, address: str, is_verified: bool) -> str:
        """Returns why this machine can't dial a relay, or "". An open port isn't enough at first:
        in another network, any machine may have that address."""
        try:
            host, port = host_and_port(address)
            async with asyncio.timeout(CHECK_S):
                if is_verified:
                    loop = asyncio.get_running_loop()
                    transport, _ = await loop.create_connection(asyncio.Protocol, host, port)
                    transport.close()
                else:
                    await self._verify(host, port, worker)
        except (OSError, ValueError, OverflowError, GrampusError) as error:
            return describe(error)[:_MAX_PROBLEM] or "no response"
        return ""

    def on_messages(self, connection: Connection[Message], batch: list[Message]) -> None:
        raise ProtocolError("this lane is only for OfferRelay")

    def on_closed(self, connection: Connection[Message], reason: str) -> None:
        asyncio.get_running_loop().call_later(GRACE_S, self._forget, connection)

    def _forget(self, connection: Connection[Message]) -> None:
        worker = _worker_of(connection)
        if (line := self._lines.get(worker)) is not None and line.connection is connection:
            del self._lines[worker]
            self._set_caller(worker, False)

    def _set_caller(self, worker: str, is_caller: bool) -> None:
        if is_caller != (worker in self._callers):
            self._callers ^= {worker}
            self._is_needed.set()
            self._on_callers(self._callers)

    async def run(self) -> None:
        """Takes the orders of gateways until it is cancelled. Each is the name of a worker."""
        await self._is_needed.wait()
        with listen_at(self._folder, SERVER_CALLBACKS) as listener:
            async with asyncio.TaskGroup() as tasks:
                while True:
                    tasks.create_task(self._serve(await accept_next(listener)))

    async def _serve(self, channel: socket.socket) -> None:
        loop, ticket = asyncio.get_running_loop(), os.urandom(TICKET_BYTES)
        self._orders[ticket] = channel
        try:
            with channel, suppress(OSError, GrampusError):
                async with asyncio.timeout(TICKET_S):
                    worker = await loop.sock_recv(channel, _MAX_NAME_BYTES)
                    line = self._lines.get(worker.decode(errors="replace"))
                    if line is not None and not line.connection.closed:
                        line.connection.send(CallBack(ticket))
                        await loop.sock_recv(channel, 1)  # The gateway hangs up when it is done.
        finally:
            self._orders.pop(ticket, None)

    def accept(self, ticket: bytes, sock: socket.socket) -> bool:
        """Takes over a connection, or returns False if the ticket belongs to no callback."""
        if (channel := self._orders.pop(ticket, None)) is None:
            return False
        with sock, suppress(OSError):
            send_socket(channel, sock)
        return True


def _worker_of(connection: Connection[Message]) -> str:
    assert isinstance(connection.greeting, Hello)
    return connection.greeting.node
