"""Notices that the machine at the other end of a TCP connection is gone.

Keep-alive probes only cover a connection that is idle. With unacknowledged data, Linux tries for
about 15 minutes. `TCP_USER_TIMEOUT` shortens that, but it also cuts off a live peer that doesn't
read, such as a log that is piped into a pager. So connections that carry users' data ask the kernel
when the peer last acknowledged anything.
"""

from __future__ import annotations

import asyncio
import socket
import struct
import sys
from contextlib import suppress

#: Seconds of silence after which another node counts as dead.
NODE_SILENCE_S = 30
#: The same for a client, which may be a laptop on a bad network.
CLIENT_SILENCE_S = 120
#: Seconds between two checks of a connection.
CHECK_EVERY_S = 5
_PROBES = 3
#: Limits the pause between retransmissions, and between probes of a peer that doesn't read. It is
#: two minutes otherwise. Linux has this option since 6.15.
_TCP_RTO_MAX_MS = 44
#: The fields `retransmits`, `probes` and `last_ack_recv` of `struct tcp_info`.
_TCP_INFO = struct.Struct("=2xBB52xI")


def probe_when_idle(sock: socket.socket, silence_s: int) -> None:
    """Makes the kernel close an idle connection whose peer is silent for `silence_s`, and
    probe a blocked one in time for `abort_if_dead`. Connections inherit this from their listener.
    """
    interval = max(1, silence_s // (2 * _PROBES))
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, max(1, silence_s // 2))
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, interval)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, _PROBES)
    with suppress(OSError):
        sock.setsockopt(socket.IPPROTO_TCP, _TCP_RTO_MAX_MS, 2_000 * interval)


def abort_if_dead(transport: asyncio.WriteTransport, silence_s: int) -> bool:
    """Aborts a connection whose peer has ignored its data for `silence_s`. Returns False as long as
    the connection is open."""
    try:
        sock = transport.get_extra_info("socket")
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    except (AttributeError, OSError, ValueError):
        return True  # Each kind of transport has its own error for a closed socket.
    retransmits, probes, since_ack_ms = _TCP_INFO.unpack(info)
    # A live peer that doesn't read is probed less and less often, but it answers each probe.
    if max(retransmits, probes) < 2 or since_ack_ms < 1000 * silence_s:
        return False
    transport.abort()
    return True


def watch_stream(writer: asyncio.StreamWriter, silence_s: int) -> None:
    """Closes a stream whose peer is silent for `silence_s`. It does nothing outside of Linux."""
    if sys.platform == "linux" and not writer.is_closing():
        probe_when_idle(writer.get_extra_info("socket"), silence_s)
        PeerWatch(writer.transport, silence_s)


class PeerWatch:
    """Checks one connection until it is closed."""

    def __init__(self, transport: asyncio.WriteTransport, silence_s: int) -> None:
        self._transport = transport
        self._silence_s = silence_s
        self._check_later()

    def cancel(self) -> None:
        """Releases a closed connection now, instead of at the next check."""
        self._timer.cancel()

    def _check_later(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(CHECK_EVERY_S, self._check)

    def _check(self) -> None:
        if not abort_if_dead(self._transport, self._silence_s):
            self._check_later()
