"""Keeps Python's garbage collector from slowing down the start of a process.

The imported modules consist of several hundred thousand objects, and nearly all of them stay. The
collector usually runs after 700 new objects. During a start that takes a tenth of the processor
time and finds nothing.
"""

from __future__ import annotations

import gc

#: Number of new objects after which the collector runs during a start.
STARTING_THRESHOLD = 500_000
_USUAL_THRESHOLDS = gc.get_threshold()


def begin_start() -> None:
    """Makes collections rare until `end_start` is called. A short command never calls it."""
    gc.set_threshold(STARTING_THRESHOLD, *_USUAL_THRESHOLDS[1:])


def end_start() -> None:
    """Restores the usual thresholds. The objects that exist now live as long as the process, so the
    collector skips them from here on."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_USUAL_THRESHOLDS)
