"""Sends or receives one blob over a TLS connection, with blocking calls and a single buffer.

The end that has connected sends the grant's secret. The receiver then names the offset at which it
continues, and the sender sends the rest of the blob, without any framing. A forwarded stream ends
with a checksum.
"""

from __future__ import annotations

import errno
import hmac
import mmap
import os
import select
import socket
import ssl
import struct
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from grampus.cluster.streams.jobs import CHECKSUM, Credentials, Job, Report
from grampus.cluster.streams.received_file import ReceivedFile, WrongBytes
from grampus.rpc.subject import SERVER, read_subject
from grampus.rpc.tls_context import node_context
from grampus.rpc.tls_errors import tls_fault
from grampus.system.disk_space import FULL_DISK

BUFFER_BYTES = 1 << 20
#: How often a sender looks whether a file that is still arriving has grown, in seconds.
GROWTH_POLL_S = 0.02
REPORT_INTERVAL_S = 1.0
_OFFSET = struct.Struct(">q")
#: In place of an offset: the receiver is still hashing the bytes that it has from an earlier try.
_NOT_YET = -1


class StreamEnd:
    def __init__(
        self,
        job: Job,
        file: int,
        report: Callable[[Report], object],
        checksum_pipe: int | None = None,
    ) -> None:
        self._job, self._file, self._report = job, file, report
        self._checksum_pipe = checksum_pipe
        self._buffer = memoryview(mmap.mmap(-1, BUFFER_BYTES))  # Aligned, for direct writes.
        self._position, self._report_due = -1, 0.0
        self._sent = 0

    def run(self, plain: socket.socket, credentials: Credentials) -> Report:
        """Returns the final report. Without an error, a received file is checked and synced."""
        checksum = 0
        try:
            with self._secure(plain, credentials) as connection:
                self._check_other_end(connection, credentials.cluster)
                if self._job.sends:
                    self._send(connection)
                else:
                    checksum = self._receive(connection)
        except OSError as error:
            return Report(
                position=self._position,
                is_final=True,
                error=self._explain(error),
                discards=isinstance(error, WrongBytes) or error.errno in (*FULL_DISK, errno.EIO),
            )
        return Report(position=self._position, is_final=True, checksum=checksum, sent=self._sent)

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
        self._sent = offset
        while self._sent < self._job.size:
            piece = self._wait_for_piece(self._sent)
            self._write(connection, piece)
            self._sent += len(piece)
            self._advance(offset)  # Only the next try would tell how much has arrived.
        if self._checksum_pipe is not None:
            connection.sendall(self._wait_for_checksum(self._checksum_pipe))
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

    def _wait_for_checksum(self, pipe: int) -> bytes:
        if not select.select([pipe], [], [], self._job.stall_s)[0]:
            raise TimeoutError
        if not (checksum := os.read(pipe, CHECKSUM.size)):
            raise OSError("the blob hasn't arrived here")
        return checksum

    def _receive(self, connection: ssl.SSLSocket) -> int:
        """Returns `Report.checksum`."""
        job, file = self._job, ReceivedFile(self._job, self._file)
        for _ in file.read_earlier_bytes(self._buffer):
            connection.sendall(_OFFSET.pack(_NOT_YET))
            self._advance(file.size)
        connection.sendall(_OFFSET.pack(file.size))
        while file.size < job.size:
            file.append(self._read(connection, min(BUFFER_BYTES, job.size - file.size)))
            self._advance(file.size)
        os.fsync(self._file)
        checksum = None
        if job.is_forwarded:
            (checksum,) = CHECKSUM.unpack(self._read(connection, CHECKSUM.size))
        file.check(checksum)
        return file.checksum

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
            self._report(Report(position=position, sent=self._sent))


def _identify(connection: ssl.SSLSocket, cluster: str) -> str:
    """Returns `ROLE/NAME` from the other end's certificate, or "" if it is from another cluster."""
    certificate: dict[str, Any] = connection.getpeercert() or {}
    for kind, name in certificate.get("subjectAltName", ()):
        subject = read_subject(name, key="") if kind == "URI" else None
        if subject is not None and subject.cluster == cluster:
            return f"{subject.role}/{subject.name}"
    return ""
