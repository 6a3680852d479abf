"""Divides the output of an attempt into parts with whole characters, or selects whole lines.

Both readers get the bytes of one stream in order, in pieces of any size.
"""

from __future__ import annotations

import codecs
from collections.abc import Iterator
from typing import NamedTuple, Protocol

from grampus.cluster.log_search import find_matches

#: A longer line is divided when lines are selected.
MAX_LINE_BYTES = 1024 * 1024


class Part(NamedTuple):
    """Text, and the positions of its first byte and of the byte after it."""

    start: int
    end: int
    text: str


class PartReader(Protocol):
    def add(self, offset: int, data: bytes) -> Iterator[Part]:
        """Returns the parts that these bytes complete."""
        ...

    def finish(self) -> Iterator[Part]:
        """Returns the incomplete rest. Called at the end of the stream, and before a gap in it."""
        ...


class CharacterReader:
    """Returns all text. Bytes that are not UTF-8 become U+FFFD."""

    def __init__(self) -> None:
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._offset = 0

    def add(self, offset: int, data: bytes) -> Iterator[Part]:
        start = offset - len(self._decoder.getstate()[0])
        self._offset = offset + len(data)
        text = self._decoder.decode(data)
        if text:
            yield Part(start, self._offset - len(self._decoder.getstate()[0]), text)

    def finish(self) -> Iterator[Part]:
        start = self._offset - len(self._decoder.getstate()[0])
        text = self._decoder.decode(b"", final=True)
        self._decoder.reset()
        if text:
            yield Part(start, self._offset, text)


class MatchingLineReader:
    """Returns only the lines that contain a text. Adjacent lines are returned as one part."""

    def __init__(self, text: str) -> None:
        self._wanted = text.encode()
        #: The beginning of an incomplete line, and its position in the stream.
        self._rest = b""
        self._start = 0

    def add(self, offset: int, data: bytes) -> Iterator[Part]:
        if not self._rest:
            self._start = offset
        data = self._rest + data
        whole = data.rfind(b"\n") + 1
        if len(data) - whole > MAX_LINE_BYTES:
            whole = len(data)
        self._rest = data[whole:]
        yield from self._select(data[:whole])

    def finish(self) -> Iterator[Part]:
        rest, self._rest = self._rest, b""
        yield from self._select(rest)

    def _select(self, data: bytes) -> Iterator[Part]:
        """Returns the lines that match, and moves the position to the end of `data`."""
        spans: list[tuple[int, int]] = []
        for at, _ in find_matches(data, self._wanted, len(data)):
            start, end = data.rfind(b"\n", 0, at) + 1, data.find(b"\n", at) + 1 or len(data)
            if spans and spans[-1][1] >= start:
                start, _ = spans.pop()
            spans.append((start, end))
        for start, end in spans:
            text = data[start:end].decode("utf-8", "replace")
            yield Part(self._start + start, self._start + end, text)
        self._start += len(data)
