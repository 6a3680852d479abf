"""Queries about schedules that start after other workflows."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from grampus.domain.schedules.following import Period, period_of
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.schedules.window import Window, followed_window, tick_sources, window_at
from grampus.domain.workflow import Schedule
from grampus.ledger.following.apply import UNSEEN
from grampus.ledger.following.views import Plan, Progress, Step
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import find_window, newest_version
from grampus.ledger.runs.views import ScheduleView
from grampus.ledger.succeeded_ticks.upstreams import planned_for, read_done, read_follower_needs
from grampus.ledger.tick_windows.queries import read_tick_window

#: One success starts the runs of at most so many earlier periods.
_MAX_PERIODS = 100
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
            f"SELECT d.revision, d.tick, d.run, d.name {UNSEEN} ORDER BY d.revision LIMIT ?",
            (schedule, limit),
        )
        steps, complete = list[Step](), dict[Period, bool]()
        for revision, tick, run, name in rows:
            if view.schedule.per is None:
                steps.append(Step(revision, tick, run))
                continue
            for period in _periods_that_need(queries, view.schedule, name, tick):
                if period not in complete:
                    progress = read_progress(queries, view.schedule, period)
                    complete[period] = all(each.is_complete for each in progress)
                    if complete[period]:
                        # It may complete several periods, and only counts as seen after them.
                        steps.append(Step(steps[-1].revision if steps else seen, period.begin, run))
            steps.append(Step(revision, None, run))
        return Plan(view, seen, tuple(steps))


def _periods_that_need(
    queries: RunQueries, schedule: Schedule, name: str, tick: int
) -> list[Period]:
    """Returns the periods that a success may complete, in order: its own, the one that it closes,
    and those with skipped ticks that it makes up for."""
    period = period_of(schedule, tick)
    periods = [period]
    sql = "SELECT max(tick) FROM data WHERE name = ? AND tick < ?"
    before = queries.database.value(sql, (name, tick)) or tick - 1
    for _ in range(_MAX_PERIODS):
        period = period_of(schedule, period.begin - 1)
        need = read_follower_needs(queries, schedule, period.begin)[schedule.after.index(name)]
        if need.last <= before:
            break
        if planned_for(queries, need._replace(first=max(need.first, before + 1))):
            periods.insert(0, period)
    return periods


def read_windows(queries: RunQueries, plan: Plan) -> dict[Step, Window]:
    """Returns the window of the run of each step that starts one, by the step."""
    name, schedule = plan.view.workflow, plan.view.schedule
    graph = queries.graph(workflow_of(name), plan.view.version)
    assert graph is not None
    sources = tick_sources(graph.workflow, name, partial(newest_version, queries))
    windows = {}
    for step in plan.steps:
        if schedule.per is None and (earlier := find_window(queries, step.after)):
            windows[step] = followed_window(earlier, name, schedule)
        elif step.tick is not None:
            usual = window_at(sources, step.tick)
            windows[step] = read_tick_window(queries, graph.workflow, usual)
    return windows


def read_progress(queries: RunQueries, schedule: Schedule, period: Period) -> list[Progress]:
    """Returns the progress in a period of each workflow that a schedule follows."""
    found = []
    for need in read_follower_needs(queries, schedule, period.begin):
        planned = planned_for(queries, need)
        done = read_done(queries, schedule, need, planned)
        found.append(Progress(need.name, len(planned), len(done)))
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
