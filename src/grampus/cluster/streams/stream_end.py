"""Sends or receives one blob over a TLS connection, with blocking calls and a single buffer.

The end that has connected sends the grant's secret. The receiver then names the offset at which it
continues, and the sender sends the rest of the blob, without any framing.
"""

from __future__ import annotations

import errno
import fcntl
import hashlib
import hmac
import os
import socket
import ssl
import struct
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from grampus.cluster.streams.jobs import Credentials, Job, Report
from grampus.rpc.subject import SERVER, read_subject
from grampus.rpc.tls_context import node_context
from grampus.rpc.tls_errors import tls_fault
from grampus.system.disk_space import FULL_DISK

BUFFER_BYTES = 1 << 20
#: The file is synced after this many bytes. One huge sync at the end would hold up the log.
SYNC_BYTES = 32 << 20
#: How often a sender looks whether a file that is still arriving has grown, in seconds.
GROWTH_POLL_S = 0.02
REPORT_INTERVAL_S = 1.0
_OFFSET = struct.Struct(">q")
#: In place of an offset: the receiver is still hashing the bytes that it has from an earlier try.
_NOT_YET = -1


class _WrongBytes(OSError):
    """The received bytes don't match the hash."""


class StreamEnd:
    def __init__(self, job: Job, file: int, report: Callable[[Report], object]) -> None:
        self._job, self._file, self._report = job, file, report
        self._buffer = memoryview(bytearray(BUFFER_BYTES))
        self._digest = hashlib.sha256()
        self._position, self._report_due = -1, 0.0

    def run(self, plain: socket.socket, credentials: Credentials) -> Report:
        """Returns the final report. Without an error, a received file is checked and synced."""
        try:
            with self._secure(plain, credentials) as connection:
                self._check_other_end(connection, credentials.cluster)
                if self._job.sends:
                    self._send(connection)
                else:
                    self._receive(connection)
        except OSError as error:
            return Report(
                position=self._position,
                is_final=True,
                error=self._explain(error),
                discards=isinstance(error, _WrongBytes) or error.errno in (*FULL_DISK, errno.EIO),
            )
        return Report(position=self._position, is_final=True)

    def _explain(self, error: OSError) -> str:
        if isinstance(error, TimeoutError):
            return f"it made no progress for {self._job.stall_s:g} s"
        if isinstance(error, ConnectionError | ssl.SSLEOFError | ssl.SSLZeroReturnError):
            return "the connection was closed"
        return tls_fault(error)

    def _secure(self, plain: socket.socket, credentials: Credentials) -> ssl.SSLSocket:
        accepts = bool(self._job.caller)
        protocol = ssl.PROTOCOL_TLS_SERVER if accepts else ssl.PROTOCOL_TLS_CLIENT
        context = node_context(protocol, Path(credentials.authority).read_bytes())
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_cert_chain(credentials.certificate, credentials.key)
        plain.settimeout(self._job.stall_s)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return context.wrap_socket(plain, server_side=accepts)

    def _check_other_end(self, connection: ssl.SSLSocket, cluster: str) -> None:
        job, other = self._job, _identify(connection, cluster)
        if not job.caller:
            if not other.startswith(f"{SERVER}/"):
                raise OSError("the other end is not a server of this cluster")
            connection.sendall(job.secret)
        elif other != job.caller or not hmac.compare_digest(
            self._read(connection, len(job.secret)), job.secret
        ):
            raise OSError("the other end doesn't hold the grant")

    def _send(self, connection: ssl.SSLSocket) -> None:
        while (offset := _OFFSET.unpack(self._read(connection, _OFFSET.size))[0]) == _NOT_YET:
            self._advance(0)
        if not 0 <= offset <= self._job.size:
            raise OSError("the other end asks for bytes that the blob doesn't have")
        self._advance(offset)
        sent = offset
        while sent < self._job.size:
            piece = self._wait_for_piece(sent)
            self._write(connection, piece)
            sent += len(piece)
            self._advance(offset)  # Only the next try would tell how much has arrived.
        # The receiving node closes the connection once it has stored the blob, or refused it.
        connection.recv(1)

    def _write(self, connection: ssl.SSLSocket, piece: memoryview) -> None:
        # TLS writes records of 16 KiB. Together, they make fewer packets and wake-ups.
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        connection.sendall(piece)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)

    def _wait_for_piece(self, offset: int) -> memoryview:
        """Returns the next bytes of the file, which may still be arriving."""
        deadline = time.monotonic() + self._job.stall_s
        while not (count := os.preadv(self._file, [self._buffer], offset)):
            if time.monotonic() > deadline:
                raise TimeoutError
            time.sleep(GROWTH_POLL_S)
        return self._buffer[:count]

    def _receive(self, connection: ssl.SSLSocket) -> None:
        # A mover that was killed in an earlier try may still be in its last write.
        fcntl.flock(self._file, fcntl.LOCK_EX)
        offset = self._hash_earlier_bytes(connection)
        connection.sendall(_OFFSET.pack(offset))
        synced = offset
        while offset < self._job.size:
            piece = self._read(connection, min(BUFFER_BYTES, self._job.size - offset))
            self._store(piece)
            offset += len(piece)
            self._advance(offset)
            if offset - synced >= SYNC_BYTES:
                os.fdatasync(self._file)
                synced = offset
        if self._digest.hexdigest() != self._job.hash:
            raise _WrongBytes("the bytes don't match their hash")
        os.fsync(self._file)

    def _hash_earlier_bytes(self, connection: ssl.SSLSocket) -> int:
        """Reads the file to its end, and returns its size."""
        offset = 0
        while count := os.readv(self._file, [self._buffer]):
            self._digest.update(self._buffer[:count])
            offset += count
            connection.sendall(_OFFSET.pack(_NOT_YET))
            self._advance(offset)
        return offset

    def _store(self, piece: memoryview) -> None:
        disk = os.fstatvfs(self._file)
        if disk.f_bavail * disk.f_frsize - len(piece) < self._job.keep_free:
            raise OSError(errno.ENOSPC, "the disk is almost full")
        self._digest.update(piece)
        while piece:
            piece = piece[os.write(self._file, piece) :]

    def _read(self, connection: ssl.SSLSocket, count: int) -> memoryview:
        """Returns exactly `count` bytes, which are valid until the buffer is used again."""
        filled = 0
        while filled < count:
            received = connection.recv_into(self._buffer[filled:count])
            if not received:
                raise ConnectionResetError
            filled += received
        return self._buffer[:count]

    def _advance(self, position: int) -> None:
        self._position = position
        if (now := time.monotonic()) >= self._report_due:
            self._report_due = now + REPORT_INTERVAL_S
            self._report(Report(position=position))


def _identify(connection: ssl.SSLSocket, cluster: str) -> str:
    """Returns `ROLE/NAME` from the other end's certificate, or "" if it is from another cluster."""
    certificate: dict[str, Any] = connection.getpeercert() or {}
    for kind, name in certificate.get("subjectAltName", ()):
        subject = read_subject(name, key="") if kind == "URI" else None
        if subject is not None and subject.cluster == cluster:
            return f"{subject.role}/{subject.name}"
    return ""
