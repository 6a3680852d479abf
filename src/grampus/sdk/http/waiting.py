"""Waits for the end of a run, and repeats reads for other waits.

The server is asked to delay its answer until the end of the run. While no server answers, the wait
continues for up to a minute.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Generic, TypeVar

from grampus.clock import Clock, SystemClock
from grampus.errors import ServerUnreachable
from grampus.sdk.answers import Run
from grampus.sdk.http.streams import RECONNECT_TIMEOUT_MS

T = TypeVar("T")
#: Maximum number of seconds for which the server may delay its answer.
MAX_SERVER_WAIT_S = 10
#: Limits of the time between two requests.
MIN_INTERVAL_MS, MAX_INTERVAL_MS = 50, 1000


class RepeatedRead(Generic[T]):
    """A read that a wait repeats. While no server answers, it returns the last answer, for up to
    RECONNECT_TIMEOUT_MS. Errors of the first read are raised immediately."""

    def __init__(self, read: Callable[[], T]) -> None:
        self._read = read
        self._clock = SystemClock()
        #: The last answer, and when it came, in ms since boot.
        self._last: tuple[T, int] | None = None

    def __call__(self) -> T:
        try:
            answer = self._read()
        except ServerUnreachable:
            if self._last is None or self._clock.ticks() - self._last[1] > RECONNECT_TIMEOUT_MS:
                raise
            return self._last[0]
        self._last = answer, self._clock.ticks()
        return answer


def wait_for_end(
    get_run: Callable[[str, int], Run], run: str, timeout: float | None, clock: Clock
) -> Run:
    """Returns the run when it is final. Raises TimeoutError after `timeout` seconds.

    `get_run` takes the id of a run, and for how many seconds the server may wait for its end."""
    begun = asked = answered = clock.ticks()
    end = None if timeout is None else begun + round(timeout * 1000)
    view = get_run(run, 0)
    while not view.final:
        now = clock.ticks()
        if end is not None and now >= end:
            raise TimeoutError(f"run {view.id} is still {view.state} after {timeout:g} s")
        left = MAX_SERVER_WAIT_S * 1000 if end is None else end - now
        pause = min(max((now - begun) / 10, MIN_INTERVAL_MS), MAX_INTERVAL_MS, left) - (now - asked)
        if pause > 0:
            time.sleep(pause / 1000)
        asked = clock.ticks()
        try:
            view = get_run(view.id, min(MAX_SERVER_WAIT_S, left // 1000))
            answered = clock.ticks()
        except ServerUnreachable:
            if clock.ticks() - answered > RECONNECT_TIMEOUT_MS:
                raise
    return view
