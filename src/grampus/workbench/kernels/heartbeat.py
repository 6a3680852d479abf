"""Lets a page notice a connection that drops its packets, and repeat the requests that were lost.

A page numbers its requests across connections. Each heartbeat says how many have arrived, and a new
connection begins with the rest. `connection.js` is the other side.
"""

from __future__ import annotations

BEAT = "grampus_beat"
#: Seconds between two heartbeats.
BEAT_INTERVAL_S = 2.0
#: The number of pages whose counts are kept.
MAX_PAGES = 10_000


class RequestCounter:
    """Counts the requests on one connection."""

    def __init__(self, received: dict[str, int], page: str, first: int) -> None:
        """All connections share `received`, which has the count of each page."""
        self._received, self._page, self._next = received, page, first
        received[page] = max(received.pop(page, 0), first)
        if len(received) > MAX_PAGES:
            del received[next(iter(received))]

    @property
    def received(self) -> int:
        return self._received.get(self._page, self._next)

    def count(self) -> bool:
        """Returns False if this request has already arrived on another connection."""
        is_new = self._next >= self.received
        self._next += 1
        if is_new:
            self._received[self._page] = self._next
        return is_new
