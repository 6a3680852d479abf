"""The TLS connections from a helper to member 0: for its status, its folders and MLflow."""

from __future__ import annotations

import select
import socket
import ssl
from contextlib import suppress
from typing import Literal, TypeVar

import msgspec
from msgspec import Struct

from grampus.tasks.engines.member import KernelFolders
from grampus.tasks.engines.sftp_packets import PacketCounter
from grampus.tasks.engines.time_zone import TimeZone

#: After this silence, each end gives the other up. The engines take longer, so a helper has lost
#: the folder before its work is repeated.
SILENCE_S = 20.0
_BUFFER_BYTES, _RECORD_BYTES = 1 << 19, 1 << 14
#: sshfs doesn't wait for its writes, and sftp-server reads faster than it works. Once it has a
#: backlog of megabytes, it spends nearly all its time moving that around.
_MAX_UNANSWERED = 64
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
T = TypeVar("T")
Purpose = Literal["status", "folder", "mlflow"]


class Hello(Struct, frozen=True):
    rank: int
    purpose: Purpose


class Welcome(Struct, frozen=True):
    head_port: int
    #: The path of member 0's folder, and its `local_disks.identity`.
    folder: str
    identity: str
    #: Why member 0 can't serve it, or "".
    obstacle: str
    #: See `local_disks.describe_disks`.
    disks: tuple[str, ...]
    kernel: KernelFolders | None
    time_zone: TimeZone
    #: See `helper_mlflow.own_settings`.
    mlflow: dict[str, str] = {}


class Status(Struct, frozen=True):
    """A helper repeats it, and gets an `Order` each time. It sends a last one after `stop`."""

    is_ready: bool = False
    #: Why it can't write to the folder, or "".
    obstacle: str = ""
    #: Why it could not start.
    error: str = ""
    #: A file that its executors have left in /tmp or the home, where member 0 doesn't see it.
    stray_file: str = ""
    #: See `HelperFolder.is_guarded`.
    is_guarded: bool = True
    #: In the last status: see `Program.find_leftover`.
    leftover: str = ""
    #: The text in its `Member.loss_file`.
    loss: str = ""


class Order(Struct, frozen=True):
    step: Literal["wait", "work", "stop"]


def send(peer: socket.socket, message: Struct) -> None:
    data = msgspec.json.encode(message)
    peer.sendall(len(data).to_bytes(2) + data)


def receive(peer: socket.socket, kind: type[T]) -> T:
    """Raises OSError."""
    return msgspec.json.decode(_read(peer, int.from_bytes(_read(peer, 2))), type=kind)


def _read(peer: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        if not (piece := peer.recv(size - len(data))):
            raise ConnectionError("the connection was closed")
        data += piece
    return data


def secure(plain: socket.socket, context: ssl.SSLContext) -> ssl.SSLSocket:
    plain.settimeout(SILENCE_S)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return context.wrap_socket(plain, server_side=context.protocol == ssl.PROTOCOL_TLS_SERVER)


def stream_pair() -> tuple[socket.socket, socket.socket]:
    """With the default buffers, the processes at its ends would take turns too often."""
    pair = socket.socketpair()
    for end in pair:
        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * _BUFFER_BYTES)
    return pair


def relay(remote: ssl.SSLSocket, local: socket.socket, *, is_to_server: bool = False) -> None:
    """Copies in both directions until either end closes. Two threads can't share a TLS socket."""
    inward = _Direction(remote, local, is_counted=is_to_server)
    outward = _Direction(local, remote, is_counted=is_to_server)
    poll = select.poll()
    remote.setblocking(False)
    local.setblocking(False)
    with suppress(OSError):
        while True:
            events = {remote: 0, local: 0}
            end, event = outward.advance()
            events[end] |= event
            unanswered = inward.packets.count - outward.packets.count
            end, event = inward.advance(may_read=unanswered < _MAX_UNANSWERED)
            events[end] |= event
            for end, mask in events.items():
                poll.register(end, mask)
            if any(event & (select.POLLHUP | select.POLLERR) for _, event in poll.poll(1000)):
                return


class _Direction:
    def __init__(self, source: socket.socket, target: socket.socket, *, is_counted: bool) -> None:
        self.packets, self._is_counted = PacketCounter(), is_counted
        self._source, self._target = source, target
        self._buffer = memoryview(bytearray(_BUFFER_BYTES + _RECORD_BYTES))
        self._unsent = self._buffer[:0]

    def advance(self, *, may_read: bool = True) -> tuple[socket.socket, int]:
        """Returns what it has to wait for."""
        if not self._unsent:
            if not may_read:
                return self._source, 0
            self._unsent = self._buffer[: self._fill()]
            if self._is_counted:
                self.packets.add(self._unsent)
        if self._unsent:
            self._send()
        return (self._target, select.POLLOUT) if self._unsent else (self._source, select.POLLIN)

    def _fill(self) -> int:
        """Each read takes a whole TLS record, so none stays where `poll` wouldn't see it."""
        size = 0
        with suppress(*_WOULD_BLOCK):
            while size < _BUFFER_BYTES and (added := self._source.recv_into(self._buffer[size:])):
                size += added
            if not size:
                raise ConnectionError
        return size

    def _send(self) -> None:
        # TLS writes one record at a time, and each would wake the other end.
        is_corked = len(self._unsent) > _RECORD_BYTES and isinstance(self._target, ssl.SSLSocket)
        if is_corked:
            self._target.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        with suppress(*_WOULD_BLOCK):
            while self._unsent:
                self._unsent = self._unsent[self._target.send(self._unsent) :]
        if is_corked:
            self._target.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
