"""Compares blobs with their hashes, and remembers that, so that each use needn't read them."""

from __future__ import annotations

import hashlib
import math
import os
import time
import zlib
from collections import OrderedDict
from collections.abc import Callable, Iterator
from typing import BinaryIO, NamedTuple

from grampus.errors import ServerUnreachable

#: How long a check is remembered, in seconds. A write to the file ends it at once, but a failing
#: disk changes bytes without one.
VALID_S = 3600.0
#: Requests share a check for a second per this many bytes. That is the most that repeated reads of
#: one blob can cause to be hashed in a second.
SHARED_BYTES_PER_S = 100_000_000
#: So much of the end of a larger blob can be checked without the rest. A result's trailer is there.
END_BYTES = 128 << 10
_MAX_REMEMBERED = 50_000


class _Check(NamedTuple):
    state: tuple[int, ...] = ()
    #: In monotonic time.
    at: float = 0.0
    end: int | None = None


class BlobChecks:
    """The recent checks of one store. The caller holds its lock."""

    def __init__(self) -> None:
        self._checks: OrderedDict[str, _Check] = OrderedDict()

    def holds(self, hash: str, status: os.stat_result, since: float | None = -math.inf) -> bool:
        """Returns True if the file was found intact at or after this monotonic time, and no program
        has changed it. None stands for just now."""
        check, now = self._checks.get(hash, _Check()), time.monotonic()
        if since is None:
            since = now - status.st_size / SHARED_BYTES_PER_S
        return check.state == _state(status) and check.at >= since and now - check.at < VALID_S

    def end_of(self, hash: str) -> int | None:
        """Returns the `end_checksum` that the blob had at its check."""
        return self._checks.get(hash, _Check()).end

    def add(self, hash: str, status: os.stat_result, end: int | None = None) -> None:
        self._checks[hash] = _Check(_state(status), time.monotonic(), end)
        self._checks.move_to_end(hash)
        if len(self._checks) > _MAX_REMEMBERED:
            self._checks.popitem(last=False)

    def forget(self, hash: str) -> None:
        self._checks.pop(hash, None)

    def carry_over(self, hash: str, before: os.stat_result, after: os.stat_result) -> None:
        """Keeps the check of a file whose times the store itself has changed."""
        if self.holds(hash, before):
            self._checks[hash] = self._checks[hash]._replace(state=_state(after))


def end_checksum(path: os.PathLike[str] | str) -> int | None:
    """Returns None if the file is so small that all of it can be checked instead."""
    if os.stat(path).st_size <= END_BYTES:
        return None
    with open(path, "rb") as file:
        file.seek(-END_BYTES, os.SEEK_END)
        return zlib.crc32(file.read())


def checked_pieces(
    hash: str, file: BinaryIO, piece_bytes: int, on_damage: Callable[[str], None]
) -> Iterator[bytes]:
    """Yields a blob. If it is damaged, raises ServerUnreachable in place of the last piece."""
    try:
        digest = hashlib.sha256(piece := file.read(piece_bytes))
        while following := file.read(piece_bytes):
            yield piece
            digest.update(piece := following)
    except OSError:
        on_damage(hash)
        raise
    if digest.hexdigest() != hash:
        on_damage(hash)
        raise ServerUnreachable(f"this server's copy of blob {hash} is damaged: try again")
    if piece:
        yield piece


def _state(status: os.stat_result) -> tuple[int, ...]:
    return status.st_ino, status.st_size, status.st_ctime_ns
