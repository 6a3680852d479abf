"""Tells a call that computes for a long time from one that hangs."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")


class ThreadProgress:
    """Watches the calls of one thread from another."""

    def __init__(self) -> None:
        #: The clock of the thread's processor time, during a call.
        self._clock: int | None = None
        self._used_ns = 0

    def call(self, function: Callable[..., T], *arguments: Any) -> T:
        self._clock = time.pthread_getcpuclockid(threading.get_ident())
        try:
            return function(*arguments)
        finally:
            self._clock = None

    def has_advanced(self) -> bool:
        """Returns True if a call is running, and has used the processor since the last question."""
        if (clock := self._clock) is None:
            return False
        try:
            before, self._used_ns = self._used_ns, time.clock_gettime_ns(clock)
        except OSError:  # The thread has just ended, or a sandbox has no such clock.
            return False
        return self._used_ns != before
