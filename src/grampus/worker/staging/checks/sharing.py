"""Decides which attempts start together, so that they share one check of a copy's bytes.

An attempt never relies on a check that ended before its run came to this worker.
"""

from __future__ import annotations

import math
from typing import NamedTuple

#: How old a check may be within a run, in seconds.
BRIEF_S = 1.0
#: The same where repeating it would take longer than the tasks do: for the elements of one map,
#: for large bundles, and for the columns that steps with `reuse: run` pass on.
LONG_S = 60.0
_MAX_REMEMBERED = 4096


class Since(NamedTuple):
    """The monotonic times from which a check counts for one attempt."""

    #: For inputs, models, datasets and small bundles.
    data: float
    #: Also for those columns.
    large_bundle: float

    @staticmethod
    def at(moment: float) -> Since:
        return Since(moment, moment)


#: Accepts every check, so that only changes by programs are looked for.
EVER = Since.at(-math.inf)


class Arrivals:
    """Remembers when recent runs and maps came to this worker."""

    def __init__(self) -> None:
        #: By run and the name of a map; "" stands for the run itself.
        self._first: dict[tuple[str, str], float] = {}

    def add(self, run: str, task: str, attempt: int, now: float) -> Since:
        if attempt > 1:  # Damage may be why the last attempt failed.
            return Since.at(now)
        run_arrived = self._first.setdefault((run, ""), now)
        data = max(run_arrived, now - BRIEF_S)
        name, is_element, _ = task.partition(".")
        if is_element:
            data = max(self._first.setdefault((run, name), data), now - LONG_S)
        while len(self._first) > _MAX_REMEMBERED:
            del self._first[next(iter(self._first))]
        return Since(data, max(run_arrived, now - LONG_S))
