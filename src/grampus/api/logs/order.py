"""Merges stdout and stderr of an attempt in the order in which they were written.

The worker knows the *rank* of each section of a stream among both (`LogChunk.order`). Copies on
servers know only times, to about a second.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import NamedTuple

from grampus.api.schemas.runs.story import LogEntry
from grampus.protocol import LogChunk


def sections(chunk: LogChunk) -> Iterator[tuple[int, int | None, int | None]]:
    """Yields the sections of a chunk: the position of the end, the time in ms, and the rank. A rank
    lasts to the end of its line, so that the other stream never cuts a line in two."""
    start, stop = chunk.offset, chunk.offset + len(chunk.data)
    order = list[tuple[int, int]]()
    for end, rank in chunk.order:
        if end > (order[-1][0] if order else start):
            found = chunk.data.find(b"\n", end - 1 - chunk.offset)
            order.append((stop if found < 0 else chunk.offset + found + 1, rank))
    while start < stop:
        time_end, at = _section_at(chunk.times, start, stop)
        rank_end, ranked = _section_at(order, start, stop)
        start = min(time_end, rank_end, stop)
        yield start, at, ranked


def _section_at(found: list[tuple[int, int]], position: int, stop: int) -> tuple[int, int | None]:
    index = bisect_right(found, position, key=lambda section: section[0])
    return found[index] if index < len(found) else (stop, None)


class _Head(NamedTuple):
    entry: LogEntry
    stream: AsyncIterator[LogEntry]


async def in_order(streams: Sequence[AsyncIterator[LogEntry]]) -> AsyncIterator[LogEntry]:
    """Merges streams by rank, else by time. If both are equal, the first stream comes first."""
    heads = [head for stream in streams if (head := await _next_head(stream))]
    place = None
    while heads:
        if place is None:
            is_ranked = all(head.entry.rank is not None for head in heads)
            keys = [(head.entry.rank if is_ranked else 0, head.entry.at or "") for head in heads]
            place = keys.index(min(keys))
        entry, stream = heads[place]
        yield entry
        following = await _next_head(stream)
        heads[place : place + 1] = [] if following is None else [following]
        # A line that goes on in the next piece is finished first.
        if following is None or entry.text.endswith("\n"):
            place = None


async def _next_head(stream: AsyncIterator[LogEntry]) -> _Head | None:
    entry = await anext(stream, None)
    return None if entry is None else _Head(entry, stream)
