"""One end of the stream between a client and its command in a running task.

The stream outlasts its connections. Each end numbers its frames, and keeps them until the other
end has delivered them. On a new connection it sends those again, and the receiver skips what it
has. At most `WINDOW_BYTES` are unconfirmed, so an end can always read, and silence means a loss.

Servers only copy the bytes. Frames are sealed with AES-GCM, under the key of this one command.
"""

from __future__ import annotations

import select
import socket
import ssl
import struct
import time
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from enum import IntEnum

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

KEY_BYTES = 32
FRAME_BYTES = 1 << 18
WINDOW_BYTES = 8 << 20
#: Each end sends something at least this often, in seconds.
HEARTBEAT_S = 1.0
#: The rows and columns in a SIZE frame.
TERMINAL_SIZE = struct.Struct(">HH")
#: Whether the client has sent the frame, its kind, its number, and the length of its sealed data.
#: The first three are the nonce, so a nonce only repeats with the very same frame.
_HEADER, _NONCE_BYTES, _TAG_BYTES = struct.Struct(">?B2xQI"), 12, 16
_WOULD_BLOCK = BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError


class Kind(IntEnum):
    #: These two are outside the order of frames. Their number is the count of delivered frames.
    CONFIRM = 0
    HANG_UP = 1
    #: Without data, it ends the input.
    STDIN = 2
    SIZE = 3
    STDOUT = 4
    STDERR = 5
    #: The exit code, as one byte.
    EXIT = 6


class CommandStream:
    """Another thread may call `confirm`, but nothing else."""

    def __init__(self, key: bytes, *, is_client: bool) -> None:
        self._cipher, self._is_client = AESGCM(key), is_client
        #: The frames that have arrived, in order. Call `confirm` after delivering each.
        self.inbox: deque[tuple[int, bytes]] = deque()
        self.has_hung_up = False
        #: Whether the other end has proven itself on the present connection.
        self.is_answered = False
        self._sock: socket.socket | None = None
        self._heard_at = self._confirmed_at = time.monotonic()
        # Sending.
        self._sent = self._unconfirmed_bytes = 0
        self._unconfirmed: deque[bytes] = deque()
        self._outbox: deque[memoryview] = deque()
        # Receiving.
        self._received = self._delivered = 0
        self._received_bytes = self._delivered_bytes = self._confirmed_bytes = 0
        self._buffer = memoryview(bytearray(_HEADER.size + FRAME_BYTES + _TAG_BYTES))
        self._filled = 0

    @property
    def is_connected(self) -> bool:
        return self._sock is not None

    @property
    def has_room(self) -> bool:
        return self._unconfirmed_bytes < WINDOW_BYTES

    @property
    def silence(self) -> float:
        """The seconds since the other end was last heard."""
        return time.monotonic() - self._heard_at

    @property
    def owes_confirmation(self) -> bool:
        return self._delivered_bytes - self._confirmed_bytes >= WINDOW_BYTES // 8

    def attach(self, sock: socket.socket) -> None:
        """Continues on this connection. The client speaks first."""
        self.detach()
        sock.setblocking(False)
        self._sock, self._heard_at = sock, time.monotonic()
        self._outbox = deque(memoryview(each) for each in self._unconfirmed)
        self._queue_confirmation()

    def detach(self) -> None:
        if self._sock is not None:
            self._sock.close()
        self._sock, self._filled, self.is_answered = None, 0, False

    def send(self, kind: Kind, data: bytes) -> None:
        """Call it only while the stream `has_room`, with at most FRAME_BYTES."""
        frame = self._seal(kind, self._sent, data)
        self._sent += 1
        self._unconfirmed.append(frame)
        self._unconfirmed_bytes += len(frame)
        self._outbox.append(memoryview(frame))

    def confirm(self, size: int) -> None:
        """Counts the next frame as delivered. It had `size` bytes of data."""
        self._delivered += 1
        self._delivered_bytes += _HEADER.size + size + _TAG_BYTES

    def hang_up(self) -> None:
        self._outbox.append(memoryview(self._seal(Kind.HANG_UP, self._delivered, b"")))

    def wait(self, readers: Sequence[int] = (), writers: Sequence[int] = ()) -> list[int]:
        """Sends and receives until there is news, but at most for a part of a heartbeat. Returns
        the `readers` that are ready. A connection that fails is detached."""
        try:
            if self._sock is not None and (self._is_client or self.is_answered):
                if self._write(self._sock):
                    writers = [*writers, self._sock.fileno()]
        except OSError:
            with suppress(OSError):  # The other end's last words may be waiting.
                self._read()
            self.detach()
            return []
        own = [] if self._sock is None else [self._sock.fileno()]
        ready = select.select([*readers, *own], writers, [], HEARTBEAT_S / 5)[0]
        if own and own[0] in ready:
            ready.remove(own[0])
            try:
                self._read()
            except OSError:
                self.detach()
        return ready

    def _seal(self, kind: Kind, number: int, data: bytes) -> bytes:
        header = _HEADER.pack(self._is_client, kind, number, len(data) + _TAG_BYTES)
        return header + self._cipher.encrypt(header[:_NONCE_BYTES], data, None)

    def _queue_confirmation(self) -> None:
        self._confirmed_at, self._confirmed_bytes = time.monotonic(), self._delivered_bytes
        self._outbox.append(memoryview(self._seal(Kind.CONFIRM, self._delivered, b"")))

    def _write(self, sock: socket.socket) -> bool:
        """Returns True if something is left to write."""
        if self.owes_confirmation or time.monotonic() > self._confirmed_at + HEARTBEAT_S:
            self._queue_confirmation()
        with suppress(*_WOULD_BLOCK):
            while self._outbox:
                rest = self._outbox[0][sock.send(self._outbox[0]) :]
                if rest:
                    self._outbox[0] = rest
                else:
                    self._outbox.popleft()
        return bool(self._outbox)

    def _read(self) -> None:
        with suppress(*_WOULD_BLOCK):
            while self._sock is not None:
                self._fill(self._sock, _HEADER.size)
                is_client, kind, number, length = _HEADER.unpack_from(self._buffer)
                if is_client == self._is_client or length > FRAME_BYTES + _TAG_BYTES:
                    raise ConnectionError("this is no frame of the other end")
                self._fill(self._sock, end := _HEADER.size + length)
                nonce, sealed = bytes(self._buffer[:_NONCE_BYTES]), self._buffer[_HEADER.size : end]
                try:
                    data = self._cipher.decrypt(nonce, sealed, None)
                except InvalidTag:
                    raise ConnectionError("a frame was changed on its way") from None
                self._filled, self.is_answered = 0, True
                self._accept(kind, number, data)

    def _fill(self, sock: socket.socket, size: int) -> None:
        while self._filled < size:
            if not (count := sock.recv_into(self._buffer[self._filled : size])):
                raise ConnectionResetError
            self._filled += count
            self._heard_at = time.monotonic()

    def _accept(self, kind: int, number: int, data: bytes) -> None:
        if kind == Kind.HANG_UP:
            self.has_hung_up = True
        elif kind == Kind.CONFIRM:
            while self._unconfirmed and self._sent - len(self._unconfirmed) < number:
                self._unconfirmed_bytes -= len(self._unconfirmed.popleft())
        elif number > self._received:
            raise ConnectionError("a frame is missing")
        elif self._received_bytes - self._delivered_bytes > 2 * WINDOW_BYTES:
            raise ConnectionError("the other end doesn't wait for confirmations")
        elif number == self._received:
            self._received += 1
            self._received_bytes += _HEADER.size + len(data) + _TAG_BYTES
            self.inbox.append((kind, data))
