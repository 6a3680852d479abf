"""Keeps the requests that wait for a replica of one service, in their order of arrival.

A request waits here while the service wakes up, and while its replicas have no room. This module
does no I/O.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from grampus.gateway.core.tally import Tally

#: Requests that can wait for one service at one gateway. It leaves a quarter of the gateway's
#: connections to other services.
MAX_WAITING = 750
#: How long a request waits for a replica with room, in s.
MAX_WAIT_S = 600.0


class Waiter(Protocol):
    def try_again(self) -> None:
        """Looks for a replica. It leaves the queue if it finds one."""
        ...


class RequestQueue:
    def __init__(self, service: str) -> None:
        self.service = service
        self.waiting: dict[Waiter, None] = {}
        #: All requests so far, including those that were turned away.
        self.arrivals = 0
        #: Counts the requests that ended without reaching a replica.
        self.tally = Tally()

    def enter(self, waiter: Waiter) -> bool:
        """Returns False if the queue is full. A request that already waits keeps its position."""
        if waiter in self.waiting:
            return True
        self.arrivals += 1
        if len(self.waiting) >= MAX_WAITING:
            return False
        self.waiting[waiter] = None
        return True

    def leave(self, waiter: Waiter) -> None:
        self.waiting.pop(waiter, None)

    def wake(self, has_room: Callable[[], bool] = lambda: True) -> None:
        """Lets the requests try again, the oldest first, as long as there is room."""
        for waiter in list(self.waiting):
            if not has_room():
                return
            if waiter in self.waiting:
                waiter.try_again()
