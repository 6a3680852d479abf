"""Writes the bytes of a stream to their file, and checks them."""

from __future__ import annotations

import errno
import fcntl
import hashlib
import os
import zlib
from collections.abc import Iterator
from contextlib import suppress

from grampus.cluster.streams.jobs import WRONG_HASH, Job

#: The file is synced after this many bytes. One huge sync at the end would hold up the log.
SYNC_BYTES = 32 << 20


class WrongBytes(OSError):
    """The received bytes don't match the blob."""


class ReceivedFile:
    def __init__(self, job: Job, file: int) -> None:
        self._job, self._file = job, file
        # A mover that was killed in an earlier try may still be in its last write.
        fcntl.flock(file, fcntl.LOCK_EX)
        # Nobody has checked the bytes of an earlier try, so only the hash can vouch for them.
        is_vouched_for = job.is_forwarded and os.fstat(file).st_size == 0
        self._digest = None if is_vouched_for else hashlib.sha256()
        self.size = self._synced = self.checksum = 0
        self._is_direct = False
        if is_vouched_for:
            # Most such copies are never read, and filling the page cache costs as much as TLS.
            with suppress(OSError):
                self._set_direct(True)

    def read_earlier_bytes(self, buffer: memoryview) -> Iterator[None]:
        """Reads what earlier tries have left, and yields after each piece."""
        while self._digest is not None and (count := os.readv(self._file, [buffer])):
            self._count(buffer[:count])
            yield

    def append(self, piece: memoryview) -> None:
        disk = os.fstatvfs(self._file)
        if disk.f_bavail * disk.f_frsize - len(piece) < self._job.keep_free:
            raise OSError(errno.ENOSPC, "the disk is almost full")
        self._count(piece)
        while piece:
            piece = piece[self._write(piece) :]
        if self.size - self._synced >= SYNC_BYTES:
            os.fdatasync(self._file)
            self._synced = self.size

    def check(self, checksum: int | None) -> None:
        """`checksum` is the end of a forwarded stream. Raises WrongBytes."""
        if self._digest is None:
            if checksum != self.checksum:
                raise WrongBytes("the bytes don't match their checksum")
        elif self._digest.hexdigest() != self._job.hash:
            raise WrongBytes(WRONG_HASH)

    def _count(self, piece: memoryview) -> None:
        self.size += len(piece)
        if self._digest is not None:
            self._digest.update(piece)
        if self._digest is None or self._job.forwards:
            self.checksum = zlib.crc32(piece, self.checksum)

    def _write(self, piece: memoryview) -> int:
        try:
            return os.write(self._file, piece)
        except OSError as error:
            # Direct writes need whole blocks, which the last piece rarely has.
            if not self._is_direct or error.errno != errno.EINVAL:
                raise
            self._set_direct(False)
            return 0

    def _set_direct(self, is_direct: bool) -> None:
        fcntl.fcntl(self._file, fcntl.F_SETFL, os.O_DIRECT if is_direct else 0)
        self._is_direct = is_direct
