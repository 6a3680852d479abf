"""Keeps Python's garbage collector from slowing down the start of a process, or a server.

The imported modules consist of several hundred thousand objects, and nearly all of them stay. The
collector usually runs after 700 new objects. During a start that takes a tenth of the processor
time and finds nothing.
"""

from __future__ import annotations

import gc
import math
import time

#: Number of new objects after which the collector runs during a start.
STARTING_THRESHOLD = 500_000
_USUAL_THRESHOLDS = gc.get_threshold()
LONG_COLLECTION_S, REVIEW_AFTER_S = 0.05, 3600.0
_OLDEST = 2


def begin_start() -> None:
    """Makes collections rare until `end_start` is called. A short command never calls it."""
    gc.set_threshold(STARTING_THRESHOLD, *_USUAL_THRESHOLDS[1:])


def begin_restart() -> None:
    """Lets the collector free the objects of the last start, which a server is about to replace."""
    gc.unfreeze()


def collect_before_serving() -> None:
    """Frees the parts of a server's last start. That can take a second, so call it while no port is
    open."""
    gc.collect()
    gc.freeze()


def end_start(*, is_server: bool = False) -> None:
    """Restores the usual thresholds. The objects that exist now live as long as the process, so the
    collector skips them from here on. A server is answering requests by now, so it keeps the little
    garbage of its start rather than stand still."""
    if not is_server:
        gc.collect()
    gc.freeze()
    gc.set_threshold(*_USUAL_THRESHOLDS)
    if is_server and not any(isinstance(each, ShortCollections) for each in gc.callbacks):
        gc.callbacks.append(ShortCollections())


class ShortCollections:
    """A callback for `gc.callbacks` that keeps a server's full collections short.

    They stop all threads, for a time that grows with the number of objects, such as a server's
    watches. So later collections skip the survivors of a long one. Reference counts still free
    those, and one collection an hour looks for cycles among them."""

    def __init__(self) -> None:
        self._began = 0.0
        self._review_at = math.inf

    def __call__(self, phase: str, info: dict[str, int]) -> None:
        if info["generation"] != _OLDEST:
            return
        if phase == "start":
            if time.monotonic() >= self._review_at:
                self._review_at = math.inf
                gc.unfreeze()
            self._began = time.thread_time()
        elif time.thread_time() - self._began > LONG_COLLECTION_S:
            gc.freeze()
            self._review_at = min(self._review_at, time.monotonic() + REVIEW_AFTER_S)
