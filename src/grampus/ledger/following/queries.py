"""Queries about schedules that start after other workflows."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from grampus.domain.schedules.following import Period, period_of, planned_in
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.schedules.window import Window, followed_window, tick_sources, window_at
from grampus.domain.workflow import Schedule
from grampus.ledger.following.apply import UNSEEN
from grampus.ledger.following.views import Plan, Progress, Step
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import find_window, newest_version
from grampus.ledger.runs.views import ScheduleView
from grampus.ledger.tick_windows.queries import read_tick_window

_REPLAYED = "SELECT tick, run FROM kept_tick WHERE schedule = {} AND is_due = 1"


def waiting_followers(queries: RunQueries) -> list[str]:
    """Returns the schedules that have not processed all successes of the workflows that they
    follow."""
    waits = f"EXISTS (SELECT 1 {UNSEEN.replace('f.schedule = ?', 'f.schedule = g.schedule')})"
    waits += f" OR EXISTS ({_REPLAYED.format('g.schedule')})"
    found = queries.database.query(f"SELECT schedule FROM follower g WHERE {waits} ORDER BY 1")
    return [schedule for (schedule,) in found]


def plan_follower(queries: RunQueries, schedule: str, limit: int) -> Plan | None:
    """Returns the runs that start because of the oldest successes that a schedule has not
    processed, at most `limit` successes. Returns None if there is no such schedule."""
    db = queries.database
    with db.transaction():
        view = queries.schedule(schedule)
        seen = db.value("SELECT seen FROM follower WHERE schedule = ?", (schedule,))
        if view is None or seen is None:
            return None
        if replayed := db.one(f"{_REPLAYED.format('?')} ORDER BY event LIMIT 1", (schedule,)):
            return Plan(view, seen, (Step(seen, *replayed),))
        rows = db.query(
            f"SELECT d.revision, d.tick, d.run {UNSEEN} ORDER BY d.revision LIMIT ?",
            (schedule, limit),
        )
        steps, complete = [], dict[Period, bool]()
        for revision, tick, run in rows:
            start: int | None = tick
            if view.schedule.per is not None:
                period = period_of(view.schedule, tick)
                if period not in complete:
                    progress = read_progress(queries, view.schedule, period)
                    complete[period] = all(each.is_complete for each in progress)
                start = period.begin if complete[period] else None
            steps.append(Step(revision, start, run))
        return Plan(view, seen, tuple(steps))


def read_windows(queries: RunQueries, plan: Plan) -> dict[int, Window]:
    """Returns the window of the run of each step that starts one, by its revision."""
    name, schedule = plan.view.workflow, plan.view.schedule
    graph = queries.graph(workflow_of(name), plan.view.version)
    assert graph is not None
    sources = tick_sources(graph.workflow, name, partial(newest_version, queries))
    windows = {}
    for step in plan.steps:
        if schedule.per is None and (earlier := find_window(queries, step.after)):
            windows[step.revision] = followed_window(earlier, name, schedule)
        elif step.tick is not None:
            usual = window_at(sources, step.tick)
            windows[step.revision] = read_tick_window(queries, graph.workflow, usual)
    return windows


def read_progress(queries: RunQueries, schedule: Schedule, period: Period) -> list[Progress]:
    """Returns the progress in a period of each workflow that a schedule follows."""
    found = []
    for name in schedule.after:
        planned = planned_in(name, period, lambda each: newest_version(queries, each))
        rows = queries.database.query(
            "SELECT tick FROM data WHERE name = ? AND tick BETWEEN ? AND ?", (name, *period)
        )
        done = planned & {tick for (tick,) in rows}
        found.append(Progress(name, len(planned), len(done)))
    return found


def unfinished_periods(
    queries: RunQueries, view: ScheduleView, limit: int
) -> list[tuple[Period, Sequence[Progress]]]:
    """Returns the newest periods in which some ticks have succeeded, but not all. The newest period
    comes first."""
    if view.schedule.per is None:
        return []
    db, found, before = queries.database, list[tuple[Period, Sequence[Progress]]](), 2**62
    with db.transaction():
        for _ in range(limit):
            tick = db.value(
                "SELECT max(d.tick) FROM follower_name n JOIN data d ON d.name = n.name"
                " WHERE n.schedule = ? AND d.tick < ?",
                (view.workflow, before),
            )
            if tick is None:
                break
            period = period_of(view.schedule, tick)
            before = period.begin
            known = db.one(
                "SELECT 1 FROM tick WHERE workflow = ? AND tick = ?", (view.workflow, period.begin)
            )
            progress = read_progress(queries, view.schedule, period)
            if known is None and not all(each.is_complete for each in progress):
                found.append((period, progress))
    return found
