"""Plans marking dates as done elsewhere, and says which ones a schedule's waits will need."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import cache, partial
from itertools import islice

from msgspec.structs import asdict

from grampus.api.responses import local_text
from grampus.api.schemas.runs.backfills import AcceptRequest, BackfillPreview, DateAnswer
from grampus.domain.access.visible import Visible
from grampus.domain.scalars.duration import UNITS
from grampus.domain.schedules.awaited_tick import newest_tick
from grampus.domain.schedules.earlier_dates import find_earlier_dates, waits_below
from grampus.domain.schedules.needs import planned_schedules
from grampus.domain.schedules.periods import Span, clock_reading, time_of_reading
from grampus.domain.schedules.schedule import FIRST_TICK, is_planned, next_tick
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.schedules.tick_range import read_range, ticks_up_to
from grampus.domain.schedules.window import TickSource, common_zone, own_window, tick_sources
from grampus.domain.workflow import Wait, Workflow
from grampus.errors import InvalidInput, Problem
from grampus.ledger.backfills.selection import BAD, DONE, LIVE
from grampus.ledger.backfills.ticks import tick_results
from grampus.ledger.dates.commands import AcceptTicks
from grampus.ledger.following.period_waits import read_newest_run
from grampus.ledger.runs.failing import read_recorded, search_runs
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version, read_window
from grampus.ledger.runs.story import listed
from grampus.ledger.runs.views import WorkflowView
from grampus.ledger.succeeded_ticks.apply import MAX_TICKS
from grampus.ledger.succeeded_ticks.run_links import only_waits
from grampus.ledger.succeeded_ticks.tick_history import TickHistory
from grampus.ledger.tick_windows.queries import keeps_windows, read_tick_window
from grampus.ledger.windows.commands import AcceptWindows
from grampus.system.allowance import spend

#: No clock is further ahead of UTC.
_EARLIEST_ZONE = 14 * UNITS["h"]
#: The microseconds that it takes to list one tick, and to follow one wait.
_TICK_COST, _WAIT_COST = 30, 20_000
_Plan = tuple[BackfillPreview, list[AcceptTicks]]


def plan_done_elsewhere(
    queries: RunQueries, view: WorkflowView, asked: AcceptRequest, now: int
) -> _Plan:
    """Raises InvalidInput."""
    if asked.first is None:
        raise _invalid("first", "is required to mark dates as done elsewhere")
    if asked.dependents:
        raise _invalid("dependents", "is only for outdated dates: accept each workflow separately")
    sources = tick_sources(view.definition, "", partial(newest_version, queries))
    chosen = [each for each in sources if asked.workflow in (view.name, each.name)]
    tz = common_zone(chosen)
    first, last = read_range(tz, asked.first, asked.last)
    planned = filter(is_planned, planned_schedules(chosen))
    coming = [tick for each in planned if (tick := next_tick(each, first - 1)) and tick <= last]
    if not coming:
        return _plan_time(queries, view, asked, asked.first, now)
    if min(coming) > now:
        text = f"its tick at {local_text(min(coming), tz)} isn't due yet, so it can't be done"
        raise _invalid("first", text)
    last = min(last, now)
    ticks = _ticks_by_schedule(sources, first, last)
    results = {name: tick_results(queries.database, name, first, last) for name in ticks}
    names = sorted({each.name for each in chosen if ticks[each.name]})
    incomplete = {
        tick
        for name, own in ticks.items()
        for tick in own
        if results[name].get(tick) == LIVE
        or (name not in names and results[name].get(tick) != DONE)
    }
    is_whole = asked.workflow == view.name
    failed_run, failed_at = _read_failure(queries, view.name)
    if not (is_whole and first <= failed_at <= last):
        failed_run = ""
    commands, dates, active = [], [], 0
    for name in names:
        own, shared = tuple(sorted(ticks[name])), tuple(sorted(incomplete & ticks[name]))
        commands.append(AcceptTicks(now, name, first, last, own, shared, is_whole, failed_run))
        for tick in own:
            result = results[name].get(tick, 0)
            active += result == LIVE
            if result < LIVE:
                cause = "has failed here" if result == BAD else "hasn't run here"
                dates.append(DateAnswer(schedule=name, tick=local_text(tick, tz), cause=cause))
    answer = BackfillPreview(
        workflow=view.name, version=view.version, ticks=len(dates), runs=0, dates=dates,
        first=local_text(min(coming), tz), last=local_text(max(c.ticks[-1] for c in commands), tz),
        notes=[f"dates with an unfinished run are left out: {active:,}"] if active else [],
    )  # fmt: skip
    return answer, [_with_start(queries, view.definition, command) for command in commands]


def _with_start(queries: RunQueries, workflow: Workflow, command: AcceptTicks) -> AcceptTicks:
    if not keeps_windows(workflow):
        return command
    usual = own_window(workflow, command.ticks[0], command.name, partial(newest_version, queries))
    return AcceptWindows(**asdict(command), start=read_tick_window(queries, workflow, usual).start)


def _ticks_by_schedule(sources: list[TickSource], first: int, last: int) -> dict[str, set[int]]:
    found = {each.name: set[int]() for each in sources}
    for source, schedule in zip(sources, planned_schedules(sources), strict=True):
        if is_planned(schedule):
            found[source.name].update(
                ticks_up_to(schedule, max(first, FIRST_TICK), last, MAX_TICKS)
            )
            spend(_TICK_COST * len(found[source.name]))
        if sum(map(len, found.values())) > MAX_TICKS:
            raise _invalid("first", f"more than {MAX_TICKS:,} ticks: choose a shorter period")
    return found


def _plan_time(
    queries: RunQueries, view: WorkflowView, asked: AcceptRequest, begin: str, now: int
) -> _Plan:
    why = f"{asked.workflow} has no planned ticks in this time"
    if asked.workflow != view.name:
        raise _invalid("first", f"{why}. To accept it for all schedules, name {view.name}")
    if asked.last is None:
        raise _invalid("last", f"is required, because {why}")
    for field, text in (("first", begin), ("last", asked.last)):
        when = datetime.fromisoformat(text.strip())
        if when.tzinfo is not None:
            raise _invalid(field, f"{why}, so give the waiting run's local time, without an offset")
        if read_range("UTC", text, None)[0] > now + _EARLIEST_ZONE:
            raise _invalid(field, "is in the future, so it can't be done yet")
    first, last = read_range("UTC", begin, asked.last)
    days = range(first - first % UNITS["d"], last + 1, UNITS["d"])
    if len(days) > MAX_TICKS:
        raise _invalid("first", f"more than {MAX_TICKS:,} days: choose a shorter period")
    spend(_TICK_COST * len(days))
    cause = "has no planned tick, so it only counts for waits with a `period`"
    dates = [
        DateAnswer(schedule=view.name, tick=local_text(max(day, first), "UTC"), cause=cause)
        for day in days
    ]
    answer = BackfillPreview(
        workflow=view.name, version=view.version, ticks=len(dates), runs=0, dates=dates,
        first=dates[0].tick, last=dates[-1].tick,
    )  # fmt: skip
    failed_run, failed_at = _read_failure(queries, view.name)
    if failed_run:
        tz = read_window(queries, failed_run, view.definition, failed_at).tz
        failed_run = failed_run if first <= clock_reading(failed_at, tz) <= last else ""
    return answer, [AcceptTicks(now, view.name, first, last, (), failed_run=failed_run)]


def _read_failure(queries: RunQueries, workflow: str) -> tuple[str, int]:
    """Returns the run that makes a workflow fail, and its date. Without one, the ID is empty."""
    newest = read_recorded(queries.database, workflow) or search_runs(queries.database, workflow)
    return newest.run if newest.has_failed else "", newest.date


def _invalid(field: str, text: str) -> InvalidInput:
    return InvalidInput([Problem(text, field=field)])


def plan_carry_over(queries: RunQueries, name: str, now: int) -> list[AcceptTicks]:
    """Accepts the ticks in the times that were accepted before a workflow had its schedule.
    Publishing can't do that, because `apply` knows no time zones."""
    db, find = queries.database, partial(newest_version, queries)
    sql = "SELECT first, last, at FROM accepted_time WHERE workflow = ? ORDER BY last DESC"
    times = db.query(sql, (name,))
    if not times or (workflow := find(name)) is None:
        return []
    ticks: dict[str, set[int]] = {}
    for source in tick_sources(workflow, "", find):
        ticks.setdefault(source.name, set()).update(islice(_ticks_in(source, times), MAX_TICKS))
    missing, incomplete = {}, set[int]()
    for schedule, own in ticks.items():
        results = tick_results(db, schedule, min(own), max(own)) if own else {}
        missing[schedule] = tuple(sorted(own.difference(results)))
        incomplete.update(tick for tick, result in results.items() if result != DONE)
    return [
        AcceptTicks(now, schedule, own[0], own[-1], own, tuple(sorted(incomplete & set(own))))
        for schedule, own in missing.items()
        if own
    ]


def _ticks_in(source: TickSource, times: Sequence[tuple[int, int, int]]) -> Iterator[int]:
    """Takes rows of `accepted_time`. A tick that wasn't due yet can't have been done."""
    for first, last, accepted_at in times:
        spend(_TICK_COST)
        begin = time_of_reading(first, source.tz)
        end = min(time_of_reading(last, source.tz), accepted_at) + 1
        while (tick := newest_tick([source], end)) is not None and tick >= begin:
            spend(_TICK_COST)
            yield tick
            end = tick


def describe_needed(queries: RunQueries, name: str, visible: Visible, now: int) -> list[str]:
    """Names the past dates that a workflow's next runs will wait for, and that have no run."""
    find = cache(lambda each: newest_version(queries, each) if visible.has(each) else None)
    if (workflow := find(name)) is None:
        return []
    spend(_WAIT_COST * len(waits_below(workflow, find)))

    def is_missing(wait: Wait, span: Span) -> bool:
        target = wait.after or ""
        if (other := find(workflow_of(target))) is None:
            return False
        if wait.period is not None:
            return read_newest_run(queries.database, target, span) is None
        history = TickHistory(queries, other, target.partition("/")[2])
        return bool(history.lacking(span.first)) and not history.runs(span.first)

    return [
        f"its next runs will wait for dates of {each.workflow} that have no run here. Once they"
        f" are done elsewhere, say so: {each.command}"
        for each in find_earlier_dates(workflow, find, now, is_missing)
    ]


def describe_sensors(queries: RunQueries, name: str) -> list[str]:
    """Only a running sensor of Airflow knows its dates, so its log has the exact command."""
    workflow = newest_version(queries, name)
    sensors = [task.name for task in workflow.tasks if only_waits(task)] if workflow else []
    if not sensors:
        return []
    text = (
        f"its sensors ({listed(sensors)}) can't see Airflow's runs. If they wait for a date from"
        " before the move, mark it as done: grampus backfill start DAG --from DATE --accept"
    )
    return [text]
