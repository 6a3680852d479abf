"""How long work reports its progress, and is cancelled."""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal

Step = Literal["listing", "reading", "storing", "fetching"]
#: Is called with the step, and with how many of its bytes are done and there are in all. While
#: "listing", it counts files, and the total is 0. It is called for each file and chunk, so it has
#: to be quick. To cancel the work, raise an exception.
Progress = Callable[[Step, int, int], object]


class Meter:
    """Counts the work of one step."""

    def __init__(self, progress: Progress | None, step: Step, total: int = 0) -> None:
        self._progress, self._step, self._total, self._done = progress, step, total, 0

    def add(self, amount: int) -> None:
        self._done += amount
        if self._progress is not None:
            self._progress(self._step, self._done, self._total)
