"""Sends a file as the body of a request without reading it into memory."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import BinaryIO

from grampus.errors import InvalidInput, Problem, UsageError

_PIECE_BYTES = 1 << 18


class FileBody:
    """The bytes of a seekable file from `start` to its present end. They can be read repeatedly, so
    a request can be sent again."""

    def __init__(self, file: BinaryIO, start: int = 0) -> None:
        self._file, self._start = file, start
        self._size = max(file.seek(0, os.SEEK_END) - start, 0)

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[bytes]:
        """Yields the bytes in pieces. Raises InvalidInput if the file has become shorter."""
        self._file.seek(self._start)
        left = self._size
        while left:
            try:
                piece = self._file.read(min(left, _PIECE_BYTES))
            except OSError as error:  # It would count as an error of the connection.
                raise UsageError(f"the file cannot be read: {error.strerror or error}") from error
            if not piece:
                raise InvalidInput([Problem("the file has changed while it was read")])
            left -= len(piece)
            yield piece


def storing_time(size: int) -> int:
    """Returns the seconds that busy servers may need to store `size` bytes that have arrived."""
    return size // 2_000_000
