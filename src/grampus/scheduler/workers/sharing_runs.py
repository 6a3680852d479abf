"""Remembers which workers may keep a process for a run, so that they learn of its end.

A new leader doesn't know them. Those processes end when they have waited too long.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.flow.last_step import find_last_step
from grampus.domain.workflow import Workflow

_MAX_RUNS = 4096


class _Run(NamedTuple):
    last_step: str
    sessions: set[int]


class SharingRuns:
    def __init__(self) -> None:
        self._runs: dict[str, _Run] = {}

    def add(self, run: str, workflow: Workflow, session: int) -> str:
        """Records the assignment of a step with `reuse: run`. Returns `find_last_step`."""
        if run not in self._runs:
            if len(self._runs) >= _MAX_RUNS:
                del self._runs[next(iter(self._runs))]
            self._runs[run] = _Run(find_last_step(workflow), set())
        self._runs[run].sessions.add(session)
        return self._runs[run].last_step

    def finish(self, run: str) -> list[int]:
        """Returns the sessions to tell."""
        return sorted(self._runs.pop(run).sessions) if run in self._runs else []
