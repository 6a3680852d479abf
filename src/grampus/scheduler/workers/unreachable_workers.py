"""Detects unreachable workers, and closes their connections. `core.leases` decides what becomes of
their attempts.

A machine can fail without its TCP connections being closed. After the close, no new attempts are
placed on the worker. For a worker whose attempts have leases, only a keep-alive that a majority of
servers has confirmed counts as a heartbeat; for others every message does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from grampus.clock import Clock
from grampus.protocol import Message
from grampus.rpc.connection import Connection
from grampus.scheduler.core.stall_detector import CHECK_INTERVAL_MS, StallDetector

#: Time without a heartbeat after which a connection is closed, in ms. Workers send one at least
#: every few seconds.
SILENCE_TIMEOUT_MS = 8_000
#: Time between two checks of the heartbeats, in seconds.
CHECK_INTERVAL_S = CHECK_INTERVAL_MS / 1000


class Heartbeats:
    """Records the last heartbeat of each control connection, as time since boot in ms."""

    def __init__(
        self,
        clock: Clock,
        stall_detector: StallDetector,
        on_silent: Callable[[Connection[Message]], None],
    ) -> None:
        """`on_silent` is called after the connection of an unreachable worker was closed."""
        self._clock = clock
        self._stall_detector = stall_detector
        self._on_silent = on_silent
        self._last: dict[Connection[Message], int] = {}
        #: Connections of workers whose attempts have leases.
        self._leased: set[Connection[Message]] = set()

    def add(self, connection: Connection[Message], leased: bool) -> None:
        self._last[connection] = self._clock.ticks()
        if leased:
            self._leased.add(connection)

    def on_message(self, connection: Connection[Message]) -> None:
        if connection not in self._leased:
            self._last[connection] = self._clock.ticks()

    def on_confirmed(self, connection: Connection[Message]) -> None:
        """Handles a keep-alive after which a majority has confirmed that this server leads."""
        self._last[connection] = self._clock.ticks()

    def last(self, connection: Connection[Message]) -> int | None:
        """Returns the time of the last heartbeat in wall ms."""
        last = self._last.get(connection)
        return None if last is None else self._clock.now() - (self._clock.ticks() - last)

    def remove(self, connection: Connection[Message]) -> int:
        """Removes a connection. Returns the time since boot in ms from which on the worker counts
        as unreachable: that of its last confirmed keep-alive if it has leases, otherwise now."""
        now = self._clock.ticks()
        self._stall_detector.update(now)
        last = self._last.pop(connection, now)
        if connection not in self._leased:
            last = now
        self._leased.discard(connection)
        return last

    def clear(self) -> None:
        self._last.clear()
        self._leased.clear()

    async def run(self) -> None:
        """Checks the heartbeats until cancelled.

        Time during which this server was stalled does not count, because it could not receive any
        message then."""
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            now = self._clock.ticks()
            awake_since = self._stall_detector.update(now)
            for connection, last in list(self._last.items()):
                if now - max(last, awake_since) > SILENCE_TIMEOUT_MS:
                    connection.close(f"no heartbeat arrived for {SILENCE_TIMEOUT_MS // 1000} s")
                    self._on_silent(connection)
