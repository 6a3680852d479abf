"""Selects the waits for other workflows that have to be checked again after an event."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.backfills.events import BackfillChanged
from grampus.ledger.runs.events import (
    RunFinished,
    RunRetried,
    RunStarted,
    RunSubmitted,
    TaskFinished,
    TaskWork,
    TickDone,
    WorkflowApplied,
    WorkflowDeleted,
)
from grampus.ledger.succeeded_ticks.events import DataWritten

#: Run, index of the task, and revision of the event that began the wait.
WaitKey = tuple[str, int, int]
#: To watch this name is to be checked every few seconds. It is for changes that have no event.
NOW_AND_THEN = "now and then"


def tasks_of(run: str) -> str:
    """Returns the name to watch for any progress within a run."""
    return f"tasks of {run}"


class AwaitedTicks:
    """Waits that are not over, by the workflows and runs that they wait for.

    A check has three steps: `begin_look`, then `watch` for each wait that continues, then
    `end_look`."""

    def __init__(self) -> None:
        #: By workflow and by run.
        self._waits: dict[str, dict[WaitKey, None]] = {}
        self._changed: dict[WaitKey, None] = {}
        #: Workflows and runs that have changed since the present check began, which may have read
        #: their earlier state. None between two checks.
        self._recent: set[str] | None = None

    def look_again(self, keys: Iterable[WaitKey]) -> None:
        """Makes `begin_look` return these waits."""
        self._changed.update(dict.fromkeys(keys))

    def on_timer(self) -> None:
        self._take(NOW_AND_THEN)

    def has_changed(self) -> bool:
        """Returns True if a wait has to be checked again."""
        return bool(self._changed)

    def begin_look(self, limit: int) -> list[WaitKey]:
        """Returns the waits to check, at most `limit`. Call this before the ledger is read."""
        self._recent = set()
        keys = list(self._changed)[:limit]
        for key in keys:
            del self._changed[key]
        return keys

    def watch(self, key: WaitKey, *names: str) -> None:
        """Stores a wait for a workflow, and for one of its runs if that has begun."""
        for name in filter(None, names):
            if self._recent is not None and name in self._recent:
                self._changed[key] = None
            else:
                self._waits.setdefault(name, {})[key] = None

    def end_look(self) -> None:
        """Ends the check of all waits. Call it when all of them are watched."""
        self._recent = None

    def on_events(self, events: Iterable[object]) -> bool:
        """Handles committed events. Returns True if a wait has to be checked again."""
        if not self._waits and self._recent is None:
            return False
        for event in events:
            match event:
                case DataWritten():
                    self._take(workflow_of(event.name))
                case TickDone():
                    self._take(workflow_of(event.workflow))
                case WorkflowApplied() | WorkflowDeleted() | RunRetried():
                    self._take(event.workflow)
                case RunSubmitted(tick=int()) | BackfillChanged():
                    self._take(event.workflow)
                case RunStarted() | RunFinished():
                    self._take(event.run)
                    self._take(tasks_of(event.run))
                case TaskFinished() | TaskWork():
                    self._take(tasks_of(event.run))
        return bool(self._changed)

    def _take(self, name: str) -> None:
        if self._recent is not None:
            self._recent.add(name)
        self._changed.update(self._waits.pop(name, {}))
