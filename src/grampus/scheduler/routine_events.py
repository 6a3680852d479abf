"""Separates the events that every task causes from those that only some features do."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.ledger.runs.events import (
    AttemptFinished,
    AttemptRunning,
    AttemptStarted,
    CallsChanged,
    TaskFinished,
    TaskReady,
)

_ROUTINE = frozenset(
    {TaskReady, AttemptStarted, AttemptRunning, AttemptFinished, TaskFinished, CallsChanged}
)


def without_routine(events: Iterable[object]) -> list[object]:
    """Leaves out that a task or call became ready, ran or ended. A sensor that becomes ready stays
    in."""
    return [
        event
        for event in events
        if type(event) not in _ROUTINE or (type(event) is TaskReady and event.looking is True)
    ]
