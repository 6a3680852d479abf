"""A *draft* is an output file in the format of `layout` with holes in place of its `columns`.

A column that an input has too is only named. A new one is a file of its own in `Spec.scratch`,
which the worker can link into its store. The draft ends with the list of its holes, and then the
size of the result.
"""

from __future__ import annotations

import io
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from typing import BinaryIO, NamedTuple, cast

import msgspec

from grampus.domain.values.columns import MAX_COLUMNS, Span

#: It covers `layout.MAPPED`, so that no other reader takes a draft for a result.
HEADER = b"\0grampus draft\n"
#: Pieces of this size stay in the processor's cache.
PIECE_BYTES = 256 * 1024
_SIZE_BYTES = 8
_MAX_LIST_BYTES = 200 * MAX_COLUMNS


class Hole(NamedTuple):
    span: Span
    #: The hash of the input's column that belongs there; "" if its bytes are in `column_file`.
    input: str = ""


class Draft(NamedTuple):
    #: That of the result.
    size: int
    #: In the order of the file.
    holes: list[Hole]


def column_file(scratch: str, column: Span) -> str:
    return f"{scratch}/column.{column.start}"


def encode_ending(draft: Draft) -> bytes:
    return msgspec.json.encode(draft.holes) + draft.size.to_bytes(_SIZE_BYTES)


def read_draft(file: BinaryIO) -> Draft | None:
    """Returns None if the file has another format. Raises ValueError and DecodeError."""
    file.seek(0)
    if file.read(len(HEADER)) != HEADER:
        return None
    end = file.seek(-_SIZE_BYTES, io.SEEK_END)
    size = int.from_bytes(file.read(_SIZE_BYTES))
    if not 0 < end - size <= _MAX_LIST_BYTES:
        raise ValueError("it has no list of columns")
    file.seek(size)
    holes = msgspec.json.decode(file.read(end - size), type=list[Hole])
    position = len(HEADER)
    for span, _ in holes:
        if not position <= span.start < span.end <= size:
            raise ValueError("its columns overlap, or are outside of the result")
        position = span.end
    return Draft(size, holes)


class PatchedFile(io.RawIOBase):
    """Reads a file of which some stretches, the `patches`, are elsewhere."""

    def __init__(
        self,
        file: BinaryIO,
        size: int,
        patches: Sequence[Span],
        read_patch: Callable[[int, Span], bytes | memoryview],
    ) -> None:
        """`patches` are in order. `read_patch` gets the number of one, and a span within it."""
        self._file, self._size, self._position = file, size, 0
        self._patches, self._read_patch = patches, read_patch
        self._ends = [patch.end for patch in patches]

    def pieces(self, span: Span, limit: int = PIECE_BYTES) -> Iterator[bytes | memoryview]:
        """Raises EOFError if the file or a patch is too short."""
        position = span.start
        while position < span.end:
            piece = self._piece(Span(position, min(limit, span.end - position)))
            if not piece:
                raise EOFError
            position += len(piece)
            yield piece

    def _piece(self, wanted: Span) -> bytes | memoryview:
        """Stops where a patch begins or ends."""
        number = bisect_right(self._ends, wanted.start)
        patch = self._patches[number] if number < len(self._patches) else Span(self._size, 0)
        if wanted.start < patch.start:
            self._file.seek(wanted.start)
            return self._file.read(min(wanted.end, patch.start) - wanted.start)
        size = min(wanted.end, patch.end) - wanted.start
        return self._read_patch(number, Span(wanted.start - patch.start, size))

    def read(self, size: int = -1) -> bytes:
        left = max(self._size - self._position, 0)
        span = Span(self._position, left if size < 0 else min(size, left))
        self._position = span.end
        return b"".join(self.pieces(span))

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        self._position = offset + (0, self._position, self._size)[whence]
        return self._position

    def as_file(self) -> BinaryIO:
        return cast(BinaryIO, self)
