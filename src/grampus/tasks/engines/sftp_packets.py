"""Counts the packets in a stream of SFTP, where each one begins with its length."""

from __future__ import annotations

_LENGTH_BYTES = 4


class PacketCounter:
    def __init__(self) -> None:
        #: How many packets have begun.
        self.count = 0
        self._length, self._remaining = b"", 0

    def add(self, data: memoryview) -> None:
        position = self._remaining
        while position < len(data):
            piece = data[position : position + _LENGTH_BYTES - len(self._length)]
            self._length += piece
            position += len(piece)
            if len(self._length) == _LENGTH_BYTES:
                position += int.from_bytes(self._length)
                self._length, self.count = b"", self.count + 1
        self._remaining = position - len(data)
