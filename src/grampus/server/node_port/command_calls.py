"""Gets this server a connection to a command in a running task.

The worker dials the node port with a ticket, as it does for gateways, so it may be behind NAT or a
proxy. The ticket proves nothing: only the command's carrier has the key that the client expects.
"""

from __future__ import annotations

import asyncio
import os
import socket

from grampus.api.opened_ports import Visit, no_visits
from grampus.errors import ServerUnreachable
from grampus.protocol import ConnectCommand
from grampus.rpc.wire.tickets import TICKET_BYTES

#: Seconds for the connection to arrive, once the worker says that it has dialed.
ARRIVAL_S = 3.0


class CommandCalls:
    def __init__(self) -> None:
        self.visit: Visit = no_visits
        #: As in `ConnectCommand`.
        self.address = ""
        self._expected: dict[bytes, asyncio.Future[socket.socket]] = {}

    async def connect(self, session: int, id: str) -> socket.socket:
        """Raises NotFound and ServerUnreachable."""
        ticket = os.urandom(TICKET_BYTES)
        arrival = self._expected[ticket] = asyncio.Future[socket.socket]()
        try:
            await self.visit(ConnectCommand(session, id, self.address, ticket))
            await asyncio.wait([arrival], timeout=ARRIVAL_S)
        except BaseException:
            if arrival.done():
                arrival.result().close()
            raise
        finally:
            self._expected.pop(ticket, None)
        if not arrival.done():
            raise ServerUnreachable("the call of the task's worker hasn't reached this server")
        return arrival.result()

    def accept(self, ticket: bytes, sock: socket.socket) -> bool:
        """Takes over a connection, or returns False if the ticket belongs to no command."""
        if (arrival := self._expected.pop(ticket, None)) is not None:
            arrival.set_result(sock)
        return arrival is not None
