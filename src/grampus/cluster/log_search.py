"""Finds a text in the pieces of a log, which are masked already.

A worker does this beside its files, so that only matching lines cross the network. A server does
it for the whole pieces of copies.

A position is all the state of a search. The next piece begins with the line that this one has left
incomplete. A line that is longer than a piece counts as several, which overlap so that each
occurrence lies in exactly one of them.

Escape sequences, such as colours, are ignored while matching, but stay in the returned lines. So a
search returns only bytes that reading the log returns too, and never joins the parts of a secret.
"""

from __future__ import annotations

import ctypes
import re
import time
from collections.abc import Callable, Iterator

from msgspec.structs import replace

from grampus.domain.scalars.terminal_text import SEQUENCE
from grampus.protocol import LogChunk, ReadLog
from grampus.protocol.transfers import FoundLines

#: A worker responds after this time, in seconds, and says where to continue.
STEP_S = 0.02
#: Number of bytes of a line that are returned on each side of its first match.
CONTEXT_BYTES = 500
_OMITTED = "…".encode()
_CONTINUATIONS = bytes(range(0x80, 0xC0))
_SEQUENCE = re.compile(SEQUENCE.pattern.encode())

# This is several times as fast as `bytes.find`, and releases the interpreter's lock, which the API
# of a single node needs too. It sees nothing after a zero byte.
_strstr = ctypes.CDLL(None).strstr
_strstr.restype = ctypes.c_void_p
_strstr.argtypes = (ctypes.c_char_p, ctypes.c_char_p)


def search_pieces(read: Callable[[ReadLog], LogChunk], request: ReadLog) -> LogChunk:
    """Searches one piece after the other, for about `STEP_S`. Blocks."""
    deadline = time.monotonic() + STEP_S
    lines, skipped, offset = list[tuple[int, bytes]](), 0, request.offset
    while True:
        chunk = read(replace(request, offset=offset))
        found = search_piece(chunk, request.find, request.max_lines - len(lines))
        lines += found.lines
        skipped, offset = skipped + chunk.skipped, found.next
        if found.is_done or len(lines) >= request.max_lines or time.monotonic() >= deadline:
            found = replace(found, lines=lines)
            return replace(chunk, offset=request.offset, data=b"", skipped=skipped, found=found)


def search_piece(chunk: LogChunk, text: bytes, max_lines: int) -> FoundLines:
    """Returns the first lines of a piece that contain `text`, which has no line feed."""
    data = chunk.data
    is_last = not data or chunk.offset + len(data) >= chunk.size
    stop = resume = len(data)
    if not is_last:
        if whole := data.rfind(b"\n") + 1:
            stop = resume = whole
        elif len(data) >= len(text):
            resume -= len(text) - 1
    lines = []
    for at, after in find_matches(data, text, stop):
        end = data.find(b"\n", at, stop)
        is_open = end < 0 and not is_last
        end = stop if end < 0 else end
        lines.append((chunk.offset + at, _excerpt(data, at, after, end, is_open)))
        if len(lines) >= max_lines and end + 1 < stop:
            return FoundLines(lines, chunk.offset + end + 1, False)
    return FoundLines(lines, chunk.offset + resume, is_last)


def find_matches(data: bytes, text: bytes, stop: int) -> Iterator[tuple[int, int]]:
    """Yields where the first match of each line in `data[:stop]` begins and ends."""
    find = _find_in_colours if b"\x1b" in data and b"\x1b" not in text else _find
    return find(data, text, stop)


def _find(data: bytes, text: bytes, stop: int) -> Iterator[tuple[int, int]]:
    end = 0 if _strstr(data, text) or b"\0" in data else -1
    while end >= 0 and (at := data.find(text, end, stop)) >= 0:
        yield at, at + len(text)
        end = data.find(b"\n", at, stop)


def _find_in_colours(data: bytes, text: bytes, stop: int) -> Iterator[tuple[int, int]]:
    """Like `_find`, but ignores escape sequences, none of which has a line feed."""
    plain, start = _SEQUENCE.sub(b"", data[:stop]), 0
    if text not in plain:
        return
    for line, seen in zip(data[:stop].split(b"\n"), plain.split(b"\n"), strict=True):
        if (at := seen.find(text)) >= 0:
            yield start + _position(line, at), start + _position(line, at + len(text) - 1) + 1
        start += len(line) + 1


def _position(line: bytes, at: int) -> int:
    """Returns the position in `line` of the byte that is at `at` without escape sequences."""
    for sequence in _SEQUENCE.finditer(line):
        if sequence.start() > at:
            break
        at += len(sequence[0])
    return at


def _excerpt(data: bytes, at: int, after: int, end: int, is_open: bool) -> bytes:
    """Returns the line around the match `data[at:after]`, cut between characters. The line ends at
    `end`, or with `is_open` in a later piece."""
    start = data.rfind(b"\n", 0, at) + 1
    head = data[max(start, at - CONTEXT_BYTES) : at]
    if at - start > CONTEXT_BYTES:
        head = _OMITTED + head.lstrip(_CONTINUATIONS)
    if end - after <= CONTEXT_BYTES and not is_open:
        return head + data[at:end]
    tail = data[after : min(end, after + CONTEXT_BYTES + 1)].rstrip(_CONTINUATIONS)[:-1]
    return head + data[at:after] + tail + _OMITTED
