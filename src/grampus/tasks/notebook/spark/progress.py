"""Shows what Spark is doing in a line of the cell's output, which disappears afterwards."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from IPython.display import display

_BAR = 20


class StatusLine:
    def __init__(self) -> None:
        self._handle: Any = None
        self._text = ""

    def show(self, text: str) -> None:
        if self._handle is None:
            self._handle = display({"text/plain": text}, raw=True, display_id=True)
        elif text != self._text:
            self._handle.update({"text/plain": text}, raw=True)
        self._text = text

    def clear(self) -> None:
        handle, self._handle = self._handle, None
        if handle is not None:
            handle.update({"text/plain": ""}, raw=True)

    def on_progress(self, stages: Sequence[Any] | None, done: bool, **others: object) -> None:
        """Spark calls this every 2 s during a job, and at the end of even the shortest one."""
        total = sum(stage.num_tasks for stage in stages or ())
        finished = sum(stage.num_completed_tasks for stage in stages or ())
        if done:
            self.clear()
        elif finished < total and others.get("inflight_tasks"):
            bar = ("█" * (_BAR * finished // total)).ljust(_BAR, "░")
            self.show(f"Spark {bar} {finished:,} of {total:,} tasks")
