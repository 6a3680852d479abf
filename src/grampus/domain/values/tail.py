"""The end of a blob, from which a server can read the trailer of a result without the rest."""

from __future__ import annotations

import hashlib
import io
from typing import BinaryIO

from msgspec import Struct

from grampus.domain.values.trailer import FOOTER_BYTES, Trailer, read_trailer

#: With a longer tail, a server reads the whole blob.
MAX_TAIL_BYTES = 8 << 20


class Tail(Struct, frozen=True, array_like=True):
    size: int
    #: Its SHA-256. The hash of the blob can't vouch for a part of it.
    hash: str


def find_tail(file: BinaryIO) -> Tail | None:
    """Returns what `read_trailer` needs of a blob, or None if that is too much."""
    file.seek(max(read_trailer(file).start - FOOTER_BYTES, 0))
    data = file.read(MAX_TAIL_BYTES + 1)
    if len(data) > MAX_TAIL_BYTES:
        return None
    return Tail(len(data), hashlib.sha256(data).hexdigest())


def read_tail(data: bytes, tail: Tail, blob_size: int, *, with_outline: bool) -> Trailer | None:
    """Like `read_trailer`. Returns None if `data` is damaged, or lacks a part of the trailer."""
    if hashlib.sha256(data).hexdigest() != tail.hash:
        return None
    try:
        return read_trailer(_EndOfFile(data, blob_size - len(data)), with_outline=with_outline)
    except EOFError:
        return None


class _EndOfFile(io.BytesIO):
    """A file of which only the bytes from `start` on are known."""

    def __init__(self, data: bytes, start: int) -> None:
        super().__init__(data)
        self._start = start

    def seek(self, offset: int, whence: int = io.SEEK_SET, /) -> int:
        if whence == io.SEEK_SET and (offset := offset - self._start) < 0:
            raise EOFError
        return self._start + super().seek(offset, whence)
