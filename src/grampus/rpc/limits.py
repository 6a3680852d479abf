"""Limits of one connection, and the options of its TCP socket."""

from __future__ import annotations

import socket
import struct

from msgspec import Struct

from grampus.system.dead_peers import NODE_SILENCE_S, probe_when_idle

#: `struct tcp_info` up to its field `last_ack_recv`, which is in ms.
LAST_ACK = struct.Struct("=56xI")


class Limits(Struct, frozen=True):
    """Limits of one connection."""

    #: Requests sent and not yet answered. One more is refused with Overloaded.
    max_pending_requests: int = 1024
    #: Requests of the other side that are handled at a time. While there are more, nothing is read.
    max_running_requests: int = 256
    #: Bytes that the other side has not yet read. When there are more, the connection is closed.
    max_unsent_bytes: int = 64 * 1024 * 1024
    #: `Connection.drain` waits while more bytes than this are unsent.
    drain_bytes: int = 1024 * 1024


def set_socket_options(sock: socket.socket) -> None:
    """Disables Nagle's algorithm, so that small frames are sent immediately, and makes the kernel
    close the connection after `NODE_SILENCE_S` in which the other node takes no data, or answers no
    probe."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000 * NODE_SILENCE_S)
    probe_when_idle(sock, NODE_SILENCE_S)


def retransmissions(sock: socket.socket) -> int:
    """Returns how often in a row TCP has sent data again without an acknowledgement. A process
    that doesn't read causes none, because its machine still answers."""
    try:
        return sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 3)[2]  # tcpi_retransmits
    except OSError:
        return 0


def since_ack_s(sock: socket.socket) -> float:
    """Returns the seconds since the other machine last acknowledged anything. If the kernel doesn't
    say, it returns 0, so the machine counts as alive."""
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, LAST_ACK.size)
        return float(LAST_ACK.unpack(info)[0]) / 1000
    except (OSError, struct.error):
        return 0.0
