"""Tracks the blobs that are arriving in pieces, so that a broken transfer can resume."""

from __future__ import annotations

import hashlib
import os
import threading
import time
from pathlib import Path

from grampus.errors import InvalidInput, Problem

#: How long a transfer keeps its booking, and its bytes, without a new piece. In seconds.
BOOKED_S, KEPT_S = 120.0, 900.0
#: The file is synced after this many bytes. One huge sync at the end would outlast the request,
#: and hold up the log.
_SYNC_BYTES = 64 * 1024 * 1024


class PartialBlob:
    """The beginning of a blob, hashed as it arrives. Hold `lock` to change it."""

    def __init__(self, path: Path, expected: int) -> None:
        self.path, self.expected = path, expected
        self.lock = threading.Lock()
        self.digest, self.size = hashlib.sha256(), 0
        self.active_at = time.monotonic()

    def write(self, offset: int, data: bytes | memoryview, last: bool) -> None:
        """Adds a piece, except for the bytes that are here already: a sender may repeat one that it
        gave up on. Raises InvalidInput if there would be a gap."""
        if offset > self.size:
            raise out_of_order(offset, self.size)
        new = memoryview(data)[self.size - offset :]
        with open(os.open(self.path, os.O_WRONLY | os.O_APPEND), "ab") as file:
            file.write(new)
            file.flush()
            if last or self.size % _SYNC_BYTES + len(new) >= _SYNC_BYTES:
                os.fsync(file.fileno())
        self.digest.update(new)
        self.size += len(new)
        self.active_at = time.monotonic()

    def advance(self, size: int) -> None:
        """Records the progress of a stream, whose mover writes and hashes the file."""
        self.size, self.active_at = max(self.size, size), time.monotonic()


class PartialBlobs:
    """The unfinished transfers of one store, by hash and sender. Any thread may use it."""

    def __init__(self) -> None:
        self._open: dict[tuple[str, str], PartialBlob] = {}

    def find(self, hash: str, by: str) -> PartialBlob | None:
        return self._open.get((hash, by))

    def begin(self, hash: str, by: str, path: Path, expected: int) -> PartialBlob:
        path.touch(0o600)
        partial = self._open[hash, by] = PartialBlob(path, expected)
        return partial

    def discard(self, hash: str, by: str) -> None:
        if partial := self._open.pop((hash, by), None):
            partial.path.unlink(missing_ok=True)

    def discard_idle(self) -> None:
        for key, partial in self._open.copy().items():
            if time.monotonic() - partial.active_at > KEPT_S:
                self.discard(*key)

    def booked_bytes(self) -> int:
        """Returns how many bytes the active transfers have yet to write."""
        since = time.monotonic() - BOOKED_S
        active = [each for each in self._open.copy().values() if each.active_at > since]
        return sum(max(each.expected - each.size, 0) for each in active)


def out_of_order(offset: int, size: int) -> InvalidInput:
    return InvalidInput([Problem("a piece out of order", found=str(offset), allowed=str(size))])
