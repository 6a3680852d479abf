"""Tells the connections of streams from the other ones on the node port.

A stream begins with a mark and a ticket, before its TLS handshake, so that another process can
perform that. The ticket only selects a grant. It proves nothing.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable

#: No TLS record begins with this byte.
TICKET_MARK = b"\xff"
TICKET_BYTES = 16

#: Takes over the connection of a stream, with its ticket.
AcceptStream = Callable[[bytes, socket.socket], None]


async def read_ticket(sock: socket.socket) -> bytes | None:
    """Returns None, and consumes nothing, if the connection is not a stream. Raises OSError."""
    if await _peek(sock) != TICKET_MARK:
        return None
    loop, size, data = asyncio.get_running_loop(), len(TICKET_MARK) + TICKET_BYTES, b""
    while len(data) < size:
        if not (more := await loop.sock_recv(sock, size - len(data))):
            raise ConnectionResetError
        data += more
    return data.removeprefix(TICKET_MARK)


async def _peek(sock: socket.socket) -> bytes:
    loop = asyncio.get_running_loop()
    while True:
        try:
            return sock.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            is_readable = asyncio.Event()
        loop.add_reader(sock, is_readable.set)
        try:
            await is_readable.wait()
        finally:
            loop.remove_reader(sock)
