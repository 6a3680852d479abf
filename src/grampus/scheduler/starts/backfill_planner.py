"""Reads the state of a backfill from the ledger, and returns its next commands."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from typing import Any

import msgspec

from grampus.domain.airflow.run_names import backfill_run_id
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.schedules.needs import ticks_of
from grampus.domain.schedules.window import Window, window_at
from grampus.domain.workflow import Schedule
from grampus.ledger.backfills.commands import FireBackfill
from grampus.ledger.backfills.follower_inputs import read_inputs
from grampus.ledger.backfills.queries import (
    BackfillView,
    TickPlan,
    dependent_ticks,
    find_backfills,
    read_plan,
    read_results,
)
from grampus.ledger.backfills.repair_params import repair_params
from grampus.ledger.backfills.repairs import source_in
from grampus.ledger.backfills.rows import RUNNING
from grampus.ledger.backfills.selection import DONE, is_wanted
from grampus.ledger.date_states.due import DueDates
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import find_window
from grampus.ledger.tick_windows.queries import WindowHistory, keeps_windows
from grampus.ledger.windows.commands import FireBackfillWindow
from grampus.scheduler.core.starts.backfills import Params, repeat_tick, start_ticks
from grampus.scheduler.starts.tick_calendar import has_time_zone, resolve_tick, resolve_window

#: Maximum number of ticks that are considered in one step.
STEP = 1_000
#: Returns the window of a tick; None if its run computes that from the definition.
_Windows = Callable[[int], Window | None]


class BackfillPlanner:
    """Cache of the planned ticks of each backfill. `next_commands` runs on a thread, one call at a
    time."""

    def __init__(self) -> None:
        self._plans: dict[str, tuple[TickPlan, tuple[int, ...]]] = {}

    def forget_others(self, running: list[str]) -> None:
        """Removes the ticks of backfills that do not run any more."""
        self._plans = {id: plan for id, plan in self._plans.items() if id in running}

    def next_commands(
        self, queries: RunQueries, now: int, epoch: int, id: str
    ) -> list[FireBackfill]:
        """Returns the commands for the runs that can start now. There are none if the backfill
        waits, or is not running."""
        (view,) = find_backfills(queries, id) or (None,)
        if view is None or view.state != RUNNING or view.reason:
            return []
        if not has_time_zone(view.tz):
            return []
        plan, ticks = self._plan(queries, view)
        windows = cache(partial(_window, queries, view, plan))
        params: Params = partial(_params, queries, view, plan, windows)
        if view.again is not None:
            return [_with_window(repeat_tick(now, epoch, id, view.again, params), windows)]
        if view.next_tick is None:
            return []
        # The next tick is always included, because it was planned, even if the rules for its time
        # zone have changed since.
        if view.reverse:
            end = bisect_left(ticks, view.next_tick)
            following = ticks[max(end - STEP, 0) : end][::-1]
        else:
            begin = bisect_right(ticks, view.next_tick)
            following = ticks[begin : begin + STEP]
        some = (view.next_tick, *following[: STEP - 1])
        more = following[-1] if len(following) == STEP else None
        room = max(view.max_parallel - view.open, 1)  # It does not wait, so one place is free.
        selected, results = "all", dict[int, int]()  # The ledger decides what a repair skips.
        if not view.tasks:
            selected = view.selected
            results = read_results(queries, view.schedule, min(some), max(some))
        if plan.schedule.after and not view.is_listed:
            wanted = {tick for tick in some if is_wanted(selected, results.get(tick, 0))}
            count, results, failing = _check_inputs(queries, plan.schedule, some, wanted, room, now)
            params = partial(_unless_failing, failing, params)
            selected, some, more = "missing", some[:count], (*some, more)[count]
        if not some:
            return []
        commands = start_ticks(now, epoch, id, selected, some, more, results, room, params)
        return [_with_window(command, windows) for command in commands]

    def _plan(self, queries: RunQueries, view: BackfillView) -> tuple[TickPlan, tuple[int, ...]]:
        if view.id not in self._plans:
            plan = read_plan(queries, view.id)
            assert plan is not None
            if view.is_listed:
                ticks = dependent_ticks(queries, view.id)
            else:
                ticks = ticks_of(plan.sources, view.first, view.last, view.ticks)
            self._plans[view.id] = plan, ticks
        return self._plans[view.id]


def _check_inputs(
    queries: RunQueries,
    schedule: Schedule,
    ticks: Sequence[int],
    wanted: set[int],
    room: int,
    now: int,
) -> tuple[int, dict[int, int], dict[int, str]]:
    """Returns how many of a follower's next ticks can be decided now, those that are skipped, and
    those that fail with their reasons. A tick whose inputs are coming has to wait. It fails if they
    are failed or missing, and is skipped if they have never been due."""
    skipped, failing, due = dict[int, int](), dict[int, str](), DueDates(queries, now)
    for count, tick in enumerate(ticks):
        state, name = read_inputs(queries, schedule, tick) if tick in wanted else ("missing", "")
        if state == "coming" or count - len(skipped) == room:
            return count, skipped, failing
        if state == "missing" and name and due.has_due_inputs(schedule, tick):
            failing[tick] = f"{name} hasn't succeeded for this date"
        elif state == "missing":
            skipped[tick] = DONE
    return len(ticks), skipped, failing


def _unless_failing(failing: dict[int, str], params: Params, tick: int) -> tuple[bytes | None, str]:
    return (None, failing[tick]) if tick in failing else params(tick)


def _window(queries: RunQueries, view: BackfillView, plan: TickPlan, tick: int) -> Window | None:
    graph = queries.graph(view.workflow, view.version)
    if graph is None or not keeps_windows(graph.workflow):
        return None
    if source := view.tasks and source_in(queries.database, view.id, view.schedule, tick):
        return find_window(queries, source)
    history = WindowHistory(queries, graph.workflow, window_at(plan.sources, tick))
    if view.is_listed or view.tasks:
        return history.for_user()
    return history.for_backfill(is_first=tick == view.first, repeats_all=view.selected == "all")


def _with_window(command: FireBackfill, windows: _Windows) -> FireBackfill:
    if command.tick is None or (window := windows(command.tick)) is None:
        return command
    return FireBackfillWindow(**msgspec.structs.asdict(command), window=window)


def _params(
    queries: RunQueries, view: BackfillView, plan: TickPlan, windows: _Windows, tick: int
) -> tuple[bytes | None, str]:
    """Returns the params of a tick as JSON, or None and the reason why there are none."""
    if source := view.tasks and source_in(queries.database, view.id, view.schedule, tick):
        try:
            values = repair_params(queries, source, view.schedule, view.version, view.params)
        except ValueError as error:
            return None, storable_reason(str(error))
        return msgspec.json.encode(values), ""
    return params_of_tick(plan, tick, windows(tick), view.params)


def params_of_tick(
    plan: TickPlan, tick: int, window: Window | None, given: Mapping[str, Any]
) -> tuple[bytes | None, str]:
    """Does the same for a tick without an earlier run."""
    if window or plan.schedule.after:
        window = window or window_at(plan.sources, tick)
        return resolve_window(plan.params, plan.schedule, window, given)
    if plan.airflow_rules and not given.get("run_id"):
        timetable = {each.name: each.default for each in plan.params if each.name == "timetable"}
        given = {**given, "run_id": backfill_run_id(tick, timetable, plan.airflow_rules)}
    return resolve_tick(plan.params, plan.schedule, given, tick)
