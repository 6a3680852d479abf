"""Keeps the connection of a watch from using memory while its client doesn't read.

Rule: a watch writes in small pieces, and only while its connection takes them at once. Otherwise it
is *blocked*, and keeps the one chunk that it has begun. It is cut off if that lasts too long, if
its credential ends, or if all those chunks are too large. Its client resumes at its last event.
"""

from __future__ import annotations

import asyncio
import socket
import struct
from contextlib import suppress

from grampus.api.http.plain_connection import PlainConnection
from grampus.api.open_watches import OpenWatches
from grampus.api.routes.keys.watch_rights import WatchRights

#: The buffers of a blocked connection have two pieces at most, with TLS.
PIECE_BYTES = 8 * 1024
#: Seconds for which a watch may be blocked, and between two checks of its credential meanwhile.
MAX_BLOCKED_S, CHECK_INTERVAL_S = 60.0, 2.0
#: The kernel would queue megabytes for each connection.
_KERNEL_UNSENT_BYTES = 128 * 1024


class OpenWatch:
    """Counts as a watch until `close`."""

    def __init__(
        self, watches: OpenWatches, current: WatchRights, connection: PlainConnection | None
    ) -> None:
        """`connection` is None if the application is called without a socket."""
        self._watches = watches
        self._current = current
        self._connection = connection
        self.account = current.rights.caller.account
        watches.count(self.account, 1)
        if connection is not None:
            _shrink_buffers(connection.transport)

    @property
    def is_blocked(self) -> bool:
        return self._connection is not None and self._connection.flow.write_paused

    def close(self) -> None:
        if self.is_blocked:
            self.cut_off()
        self._watches.count(self.account, -1)
        self._current.close()

    async def drain(self, chunk: bytes) -> bool:
        """Waits until the watch isn't blocked. Returns False if it was cut off instead."""
        if self._connection is None or not self.is_blocked:
            return True
        loop = self._connection.loop
        deadline = loop.time() + MAX_BLOCKED_S
        self._watches.hold(self, chunk)
        try:
            while loop.time() < deadline and await self._current.keeps_rights():
                with suppress(TimeoutError):
                    async with asyncio.timeout(CHECK_INTERVAL_S):
                        await self._connection.flow.drain()
                    return not self._connection.transport.is_closing()
            self.cut_off()
            return False
        finally:
            self._watches.release(self)

    def cut_off(self) -> None:
        """Resets the connection, so that the kernel drops what is unsent too."""
        self._watches.release(self)
        if self._connection is not None:
            transport = self._connection.transport
            _set_option(transport, socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            transport.abort()


def _shrink_buffers(transport: asyncio.Transport) -> None:
    """With TLS, asyncio has a second transport with a buffer of its own."""
    below = getattr(getattr(transport, "_ssl_protocol", None), "_transport", None)
    for each in filter(None, (transport, below)):
        each.set_write_buffer_limits(high=1, low=0)
    if option := getattr(socket, "TCP_NOTSENT_LOWAT", None):
        _set_option(transport, socket.IPPROTO_TCP, option, struct.pack("i", _KERNEL_UNSENT_BYTES))


def _set_option(transport: asyncio.Transport, level: int, option: int, value: bytes) -> None:
    if not transport.is_closing() and (connection := transport.get_extra_info("socket")):
        with suppress(OSError):
            connection.setsockopt(level, option, value)
