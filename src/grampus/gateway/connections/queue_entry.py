"""Keeps one request in the queue of its service, and wakes it when it should try again."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from grampus.gateway.connections.carrier import Carrier
from grampus.gateway.connections.interfaces import Client
from grampus.gateway.core.request_queue import RequestQueue

#: A waiting request also tries again at this interval in s, because a replica can stop being
#: doubtful without any event.
LOOK_INTERVAL_S = 1.0


class QueueEntry:
    """Implements `Waiter`."""

    def __init__(self, carrier: Carrier, client: Client, look: Callable[[], None]) -> None:
        """`look` routes the request again."""
        self._carrier = carrier
        self._client = client
        self._look = look
        self._queue: RequestQueue | None = None
        self._since = carrier.now()
        self._timer: asyncio.TimerHandle | None = None

    def has_waited(self, patience: float) -> bool:
        """Returns True if it first had to wait at least `patience` s ago."""
        return self._carrier.now() >= self._since + patience

    def enter(self, queue: RequestQueue, patience: float) -> bool:
        """Waits for at most `patience` s in all. Returns False if the queue is full."""
        if queue is not self._queue:
            self.leave()
        if not queue.enter(self):
            return False
        self._queue = queue
        if self._timer is None:
            due = min(self._since + patience, self._carrier.now() + LOOK_INTERVAL_S)
            self._timer = self._carrier.call_at(due, self._on_timer)
        return True

    def leave(self) -> None:
        if self._queue is not None:
            self._queue.leave(self)
            self._queue = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def try_again(self) -> None:
        if not self._client.transport.is_closing():
            self._look()

    def _on_timer(self) -> None:
        self._timer = None
        self.try_again()
