"""Says what a new version changes about a workflow's dates, beyond what its definition shows."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.api.definitions.dropped_options import describe_dropped_options
from grampus.domain.flow.used_ticks import use_in_definition
from grampus.domain.schedules.planned_ticks import previous_tick
from grampus.domain.schedules.schedule import is_planned, next_tick
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.tick_names import describe_tick
from grampus.domain.schedules.tick_use import Grain, TickUse, combine
from grampus.domain.schedules.window_starts import has_tick
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.tick_uses import read_tick_use
from grampus.ledger.tick_windows.succession import kept_version

_DAYS = TickUse(Grain.DAY)


def describe_schedule_changes(
    queries: RunQueries, new: Workflow, now: int, before: int | None = None
) -> list[str]:
    """`before` is the version that it replaces. Leave it out if `new` is published already."""
    if before is None:
        newest = queries.database.value("SELECT version FROM workflow WHERE name = ?", (new.name,))
        before = kept_version(queries.database, new.name, (newest or 0) - 1)
    if (old := queries.graph(new.name, before)) is None:
        return []
    return [
        *describe_dropped_options(old.workflow, new),
        *_moves(queries, old.workflow, new, now),
    ]


def _moves(queries: RunQueries, old: Workflow, new: Workflow, now: int) -> Iterator[str]:
    """Finds the daily schedules that have run today, and are moved to later today."""
    for name, schedule in schedules_of(new).items():
        earlier, last = schedules_of(old).get(name), queries.ticks(name, 1)
        if not (earlier and is_planned(earlier) and last and last[0].run):
            continue
        done, coming = last[0].tick, next_tick(schedule, max(now, last[0].tick))
        if coming is None or not _DAYS.looks_same(done, coming, schedule.tz):
            continue
        is_first = not _DAYS.looks_same(previous_tick(schedule, coming) or 0, coming, schedule.tz)
        if not (is_first and has_tick(earlier, done) and _DAYS.is_date(earlier, done)):
            continue
        use = combine(
            [read_tick_use(queries.database, queries.graph, name), use_in_definition(new)]
        )
        what = describe_tick(name, coming, schedule.tz)
        if not new.airflow_rules and use.needs_its_dates and use.grain <= Grain.DAY:
            yield f"{what} is skipped, because that day has already run"
        else:
            yield (
                f"{what} is that day's second run. To leave it out, pause the schedule with --until"
                " a later time"
            )
