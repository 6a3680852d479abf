"""Finds the window for a new run of a tick, from the windows that its schedule has had."""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from grampus.domain.schedules.planned_ticks import previous_tick
from grampus.domain.schedules.schedule_names import find_schedule
from grampus.domain.schedules.tick_use import TickUse
from grampus.domain.schedules.window import Window, own_window, tick_sources
from grampus.domain.schedules.window_starts import has_same_ticks, has_tick, is_next
from grampus.domain.workflow import Schedule, Workflow
from grampus.ledger.runs.former_names import with_workflow
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.tick_windows.rows import last_due_before
from grampus.ledger.tick_windows.succession import kept_version

#: The search for a planned tick passes over at most so many times that users have chosen.
_MAX_UNPLANNED = 100
_ROWS = "SELECT tick, workflow, version, start, was_due FROM tick_window WHERE schedule = ?"
_OUTCOME = "SELECT outcome FROM tick WHERE workflow = ? AND tick = ?"


class _Row(NamedTuple):
    tick: int
    workflow: str
    version: int
    start: int | None
    was_due: bool


def keeps_windows(workflow: Workflow) -> bool:
    """DAGs have Airflow's data intervals instead."""
    return not any(task.airflow for task in workflow.tasks)


def read_tick_window(queries: RunQueries, workflow: Workflow, window: Window) -> Window:
    """Corrects a `window` that was computed from the definition alone, for a user's tick."""
    if not keeps_windows(workflow):
        return window
    if not window.schedule:  # Perhaps one of several schedules had this tick before it changed.
        names = (f"{workflow.name}/{name}" for name in sorted(workflow.schedules))
        key = f"{_ROWS} AND tick = ?"
        name = next((x for x in names if queries.database.one(key, (x, window.end))), "")
        window = replace(window, schedule=name)
    return WindowHistory(queries, workflow, window).for_user()


class WindowHistory:
    """Corrects the start of a window that was computed from the definition alone."""

    def __init__(self, queries: RunQueries, workflow: Workflow, window: Window) -> None:
        self._queries, self._workflow, self._window = queries, workflow, window
        self._find = partial(newest_version, queries)

    def for_schedule(self) -> Window:
        """A due tick follows the last one, however long ago that was."""
        window = self._window
        due = last_due_before(self._queries.database, window.schedule, window.end)
        if due is None:
            return self.for_user()
        last = self._last_planned()
        return replace(window, start=due if last is None else last.tick)

    def for_backfill(self, *, is_first: bool, repeats_all: bool) -> Window:
        """The ticks of a backfill meet each other, so only its earliest looks further back. One
        that `repeats_all` under a changed schedule splits its time again, without shortening it."""
        if self._window.is_period:
            return self._window
        own = self._own()
        if own is None:
            return self.for_user() if is_first else self._of_followed() or self._window
        if repeats_all and not is_first:
            return self._window
        kept = self.for_user()
        if repeats_all and not self._has_present_ticks(own):
            return min(kept, self._window, key=lambda window: window.begin)
        return kept

    def for_user(self) -> Window:
        window, own = self._window, self._own()
        if window.is_period:
            return window
        if own is not None and own.start is not None:
            return replace(window, start=own.start)
        if own is not None and (ticks := self._ticks_of(own)):
            return replace(window, start=previous_tick(ticks, window.end))
        return self._of_followed() or self._after_change() or window

    def find_same_date(self, use: TickUse) -> int | None:
        """Returns the date of an earlier definition that this one would repeat, as when a daily
        load is moved to later in the day."""
        window, last = self._window, self._last_planned()
        if last is None or not use.looks_same(last.tick, window.end, window.tz):
            return None
        old, new = self._ticks_of(last), self._ticks_in(self._workflow, window.end)
        if not (old and new) or has_tick(new, last.tick) or not use.is_date(old, last.tick):
            return None
        # The last tick of a poller brings what the earlier ones of its day couldn't.
        is_only = not use.looks_same(previous_tick(new, window.end) or 0, window.end, window.tz)
        outcome = self._queries.database.value(_OUTCOME, (window.schedule, last.tick))
        return last.tick if is_only and outcome == "run" else None

    def _of_followed(self) -> Window | None:
        """A follower works on the window that the followed workflow had."""
        window, schedule = self._window, find_schedule(self._workflow, self._window.schedule)
        if schedule is None or not schedule.after or schedule.per is not None:
            return None
        if (followed := self._find(schedule.after[0])) is None:
            return None
        name = own_window(followed, window.end, "", self._find).schedule
        row = self._queries.database.one(f"{_ROWS} AND tick = ?", (name, window.end))
        start = row and _Row(*row).start
        return None if start is None else replace(window, start=start)

    def _after_change(self) -> Window | None:
        """Returns the window if this tick continues where an earlier definition has stopped."""
        window, last = self._window, self._last_planned()
        new, old = self._ticks_in(self._workflow, window.end), last and self._ticks_of(last)
        if last is None or not (new and old and is_next(old, last.tick, new, window.end)):
            return None
        for later in self._rows("tick > ? ORDER BY tick LIMIT 1"):
            is_inside = later.start is not None and later.start < window.end
            if is_inside or not self._has_present_ticks(later):
                return None
        return replace(window, start=last.tick)

    def _own(self) -> _Row | None:
        return next(iter(self._rows("tick = ?")), None)

    def _last_planned(self) -> _Row | None:
        for limit in (1, _MAX_UNPLANNED):
            for row in self._rows(f"tick < ? ORDER BY tick DESC LIMIT {limit}"):
                if row.was_due or self._ticks_of(row):
                    return row
        return None

    def _rows(self, condition: str) -> list[_Row]:
        key = self._window.schedule, self._window.end
        return list(map(_Row._make, self._queries.database.query(f"{_ROWS} AND {condition}", key)))

    def _has_present_ticks(self, row: _Row) -> bool:
        old, new = self._ticks_of(row), self._ticks_in(self._workflow, row.tick)
        return old is not None and new is not None and has_same_ticks(old, new)

    def _ticks_of(self, row: _Row) -> Schedule | None:
        """Returns the schedule that has planned a recorded tick; None if a user chose the time."""
        version = kept_version(self._queries.database, row.workflow, row.version)
        graph = self._queries.graph(row.workflow, version)
        return None if graph is None else self._ticks_in(graph.workflow, row.tick)

    def _ticks_in(self, workflow: Workflow, tick: int) -> Schedule | None:
        name = with_workflow(self._window.schedule, workflow.name)
        sources = tick_sources(workflow, name, self._find)
        return next((each.ticks for each in sources if has_tick(each.ticks, tick)), None)
