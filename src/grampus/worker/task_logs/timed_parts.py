"""Divides output that is sent late by the times at which it was written.

A server stores one time for each part. Output that is sent each second is one part. Output that is
sent again to a new leader, or after the servers were unreachable, can be hours old.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from grampus.protocol import LogPart

#: Maximum number of parts into which one is divided. Each is a row in the store of two servers.
MAX_PARTS = 1000


def divide(part: LogPart, times: Sequence[tuple[int, int]]) -> list[LogPart]:
    """Returns `part` as one part for each time. `times` are those of `LogTimes.recorded`; bytes
    after them keep the time of `part`. Bytes beyond MAX_PARTS times are not in the result."""
    if not times:
        return [part]
    stop = part.offset + len(part.data)
    sections = times if times[-1][0] == stop else [*times, (stop, part.at)]
    parts, start, skipped = [], part.offset, part.skipped
    for end, at in sections[:MAX_PARTS]:
        data = part.data[start - part.offset : end - part.offset]
        is_last = part.end and end == stop
        parts.append(replace(part, offset=start, data=data, at=at, skipped=skipped, end=is_last))
        start, skipped = end, 0
    return parts
