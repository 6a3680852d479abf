"""Keeps the last requests that a model has answered, so that a preflight can replay them.

Rule: they stay in memory, and only leave it for the leader. This module does no I/O.
"""

from __future__ import annotations

import math

from grampus.datasets.records.segments import Record
from grampus.gateway.core.request import Request

#: The limits for one service, and for all of them together.
MAX_REQUESTS, MAX_BYTES, MAX_ALL_BYTES = 100, 4 << 20, 64 << 20
#: After `MAX_REQUESTS`, it takes none for this long, in s. So a busy service pays nearly nothing.
PAUSE_S = 1.0


class RecentRequests:
    """The different requests to one service, oldest first."""

    __slots__ = ("_records", "_size", "_taken", "next_at", "room")

    def __init__(self, room: int) -> None:
        """`room` is in bytes."""
        self.room = room
        #: From when on it takes requests, in s.
        self.next_at = 0.0 if room else math.inf
        self._records: dict[tuple[bytes, bytes], Record] = {}
        self._size = self._taken = 0

    def add(self, now: float, request: Request, body: bytes, took: float) -> None:
        """`took` is in s. A query may have credentials, and a preflight's request isn't traffic."""
        self._taken += 1
        if not self._taken % MAX_REQUESTS:
            self.next_at = now + PAUSE_S
        path, headers = request.target, request.headers
        if request.method != b"POST" or headers.is_trial or b"?" in path or b"/repository/" in path:
            return
        if len(body) > self.room:
            return
        if self._records.pop((path, body), None) is None:
            self._size += len(path) + len(body)
        self._records[path, body] = Record(
            0, took * 1000, b"", "", 0, 200, path, body, None,
            is_csv=headers.is_csv, is_lenient=headers.is_lenient,
        )  # fmt: skip
        self.shrink(self.room)

    def shrink(self, room: int) -> None:
        self.room = room
        while self._size > room or len(self._records) > MAX_REQUESTS:
            oldest = next(iter(self._records))
            del self._records[oldest]
            self._size -= sum(map(len, oldest))

    def read(self) -> list[Record]:
        return list(self._records.values())


#: For all endpoints whose requests are never replayed.
NOT_KEPT = RecentRequests(0)


def room_for_each(services: int) -> int:
    return min(MAX_BYTES, MAX_ALL_BYTES // max(services, 1))
