"""Implements one timer for many waits that have the same timeout.

A timer for each wait would cost more than most of the waits, since nearly all of them end long
before their timeout. A wait that has ended is forgotten immediately, and only the oldest of the
others is checked.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from contextvars import Context
from typing import Any, TypeVar

T = TypeVar("T")


class SharedTimeout:
    """Timeout of `seconds` for many tasks on one event loop. Each task may have one wait at a
    time.
    """

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        #: Deadline of each task, in order, and how many cancellations it had before.
        self._waiting: dict[asyncio.Task[Any], tuple[float, int]] = {}
        self._expired: set[asyncio.Task[Any]] = set()
        self._timer: asyncio.TimerHandle | None = None

    async def wait_for(self, what: Awaitable[T]) -> T:
        """Works as `asyncio.wait_for`: on timeout it cancels the awaitable and raises
        TimeoutError.
        """
        task = asyncio.current_task()
        assert task is not None
        loop = task.get_loop()
        self._waiting[task] = loop.time() + self._seconds, task.cancelling()
        if self._timer is None:  # With the context of a request, it would keep that alive.
            self._timer = loop.call_later(self._seconds, self._check_deadlines, context=Context())
        try:
            return await what
        except asyncio.CancelledError:
            if task in self._expired and task.uncancel() <= self._waiting[task][1]:
                raise TimeoutError from None
            raise
        finally:
            del self._waiting[task]
            self._expired.discard(task)

    def _check_deadlines(self) -> None:
        """Cancels the waits whose deadline has passed, and sets the timer for the next one."""
        self._timer = None
        loop = asyncio.get_running_loop()
        now = loop.time()
        for task, (deadline, _) in self._waiting.items():
            if deadline > now:
                self._timer = loop.call_at(deadline, self._check_deadlines, context=Context())
                return
            if task not in self._expired:
                self._expired.add(task)
                task.cancel()
