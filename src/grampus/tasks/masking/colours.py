"""Lets masks see output as a terminal or the console shows it: without escape sequences.

Programs that highlight text put colours in the middle of a value, as around its digits.
"""

from __future__ import annotations

import re

ESCAPE = b"\x1b"
#: How many bytes of sequences a value may contain. That is a 24-bit colour for 150 characters.
MAX_COLOUR_BYTES = 4096
#: Colours and cursor moves, links and titles, and character sets. The data may end within one.
_SEQUENCE = re.compile(
    rb"(\x1b(?:\[[0-?]*[ -/]*(?:[@-~]|\Z)|[\]PX^_][^\x07\x1b\n]*(?:\x07|\x1b\\|\x1b?\Z)"
    rb"|[ -/]*(?:[0-~]|\Z)))"
)


class Coloured:
    def __init__(self, data: bytes) -> None:
        #: Texts at even positions, and the sequences between them.
        self._parts: list[bytes] = _SEQUENCE.split(data)
        self.plain = b"".join(self._parts[::2])

    def with_text(self, plain: bytes) -> bytes:
        """Returns the data with another text of the same length between its sequences."""
        parts, at = self._parts.copy(), 0
        for index in range(0, len(parts), 2):
            end = at + len(parts[index])
            parts[index], at = plain[at:end], end
        return b"".join(parts)

    def size_of_start(self, size: int) -> int:
        """Returns how many bytes of the data contain the first `size` bytes of its text."""
        return _with_sequences(self._parts, size)

    def size_of_end(self, size: int) -> int:
        return _with_sequences(self._parts[::-1], size)


def _with_sequences(parts: list[bytes], size: int) -> int:
    left = size
    for text, sequence in zip(parts[::2], parts[1::2], strict=False):
        left -= len(text)
        if left <= 0:
            break
        size += len(sequence)
    return size
