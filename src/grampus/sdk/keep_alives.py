"""Decides when each server gets the next keep-alive of a session over HTTP.

Normally only one server gets them. If it fails or is late, all servers get them at the same time,
until one confirms. Trying them in turn would take too long: a frozen leader doesn't answer, and nor
do its followers until they have replaced it, so a client can't tell which one to wait for.
"""

from __future__ import annotations

from grampus.domain.cluster.session_deadline import KEEP_ALIVES_PER_TTL, RETRIES_PER_TTL

#: A keep-alive is late after half an interval, or after this time if that is shorter.
LATE_AFTER_MS = 1_000


class Servers:
    """The servers are numbered from 0. Times are in ms."""

    def __init__(self, count: int, ttl: int, sent: int) -> None:
        """`sent` is the time at which the session was requested."""
        self.interval = ttl // KEEP_ALIVES_PER_TTL
        self._retry_interval = count * ttl // RETRIES_PER_TTL
        self._last_sent = [sent] * count
        #: When the newest confirmed keep-alive was sent.
        self._last_confirmed = sent
        self._preferred: int | None = 0

    def add(self) -> int:
        """Adds a server, and returns its number."""
        self._last_sent.append(self._last_confirmed)
        return len(self._last_sent) - 1

    def due_at(self, server: int) -> int:
        regular = self._last_confirmed + self.interval
        if self._preferred not in (server, None):
            regular += min(self.interval // 2, LATE_AFTER_MS)
        return max(regular, self._last_sent[server] + min(self._retry_interval, self.interval))

    def on_sent(self, server: int, now: int) -> None:
        self._last_sent[server] = now

    def on_confirmed(self, server: int) -> None:
        if self._last_sent[server] > self._last_confirmed:
            self._last_confirmed, self._preferred = self._last_sent[server], server

    def on_failed(self, server: int) -> None:
        if server == self._preferred:
            self._preferred = None
