"""A timer that is cheap to move."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import cached_property


class DeadlineTimer:
    """Calls a function at a deadline that usually moves on before it is reached. The event loop's
    timer is replaced only for an earlier deadline. Otherwise it is set again when it fires."""

    def __init__(self, on_due: Callable[[], None]) -> None:
        self._on_due = on_due
        self._deadline: float | None = None
        self._handle: asyncio.TimerHandle | None = None
        self._fires_at = 0.0

    @cached_property
    def _loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    def set(self, seconds: float | None) -> None:
        """Replaces the deadline. None means never."""
        self._deadline = deadline = None if seconds is None else self._loop.time() + seconds
        if deadline is not None and (self._handle is None or deadline < self._fires_at):
            self._schedule(deadline)

    def close(self) -> None:
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None

    def _schedule(self, at: float) -> None:
        self.close()
        self._handle, self._fires_at = self._loop.call_at(at, self._fire), at

    def _fire(self) -> None:
        self._handle = None
        if self._deadline is None:
            return
        if self._deadline > self._fires_at:
            self._schedule(self._deadline)
        else:
            self._on_due()
