"""Reads a workflow's grid with one column for each tick. A run without a tick has its own."""

from __future__ import annotations

from collections import defaultdict
from itertools import groupby
from typing import NamedTuple

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.run import RunState
from grampus.domain.schedules.schedule_names import is_named, schedules_of, time_zone_of
from grampus.ledger.runs.queries.overview.grid import draw_grid
from grampus.ledger.runs.queries.overview.overview import BRIEF_COLUMNS
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.replacements import IS_REPLACED
from grampus.ledger.runs.views import GridView, RunBriefView, RunView
from grampus.storage.sqlite import Database

#: How many runs and ticks are searched, and how many earlier runs a tick lists.
MAX_SEARCHED, MAX_EARLIER = 1_000, 20
#: If more ticks in a row are skipped, they share a column, so that the runs stay in view.
MAX_SKIPPED_COLUMNS = 5
_OF_TICKS = f"""
SELECT tick, schedule, version, {BRIEF_COLUMNS} FROM (
    SELECT run AS id, schedule FROM run_tick WHERE workflow = ?1 AND tick IN (
        SELECT DISTINCT tick FROM run_tick WHERE workflow = ?1 ORDER BY tick DESC LIMIT ?2)
) CROSS JOIN run USING (id) WHERE {{only}}
"""
_WITHOUT_TICK = f"""
SELECT tick, '', version, {BRIEF_COLUMNS} FROM run
WHERE workflow = ?1 AND seq > coalesce((
    SELECT seq FROM run WHERE workflow = ?1 ORDER BY seq DESC LIMIT 1 OFFSET {MAX_SEARCHED}), -1)
AND NOT EXISTS (SELECT 1 FROM run_tick t WHERE t.run = run.id) AND NOT {IS_REPLACED}
AND {{only}} ORDER BY seq DESC LIMIT ?2
"""
_SKIPPED = f"""
SELECT tick, reason, count - (
    SELECT count(DISTINCT r.tick) FROM run_tick r
    WHERE r.workflow = ?2 AND r.tick BETWEEN t.tick AND t.last AND r.schedule IN ('', ?3)
) AS without_run FROM tick t
WHERE workflow = ?1 AND tick >= ?4 AND run = '' AND outcome != 'waiting' AND without_run > 0
ORDER BY tick DESC LIMIT {MAX_SEARCHED}
"""


class _Run(NamedTuple):
    tick: int
    schedule: str
    version: int
    brief: RunBriefView


class Skipped(NamedTuple):
    schedule: str
    tz: str
    #: The first of them.
    tick: int
    reason: str
    ticks: int


class TickGrid(NamedTuple):
    grid: GridView
    details: list[RunView]
    #: The other runs of a tick, by the ID of the one that stands for it.
    earlier: dict[str, list[RunBriefView]]
    skipped: list[Skipped]


def read_tick_grid(
    queries: RunQueries, workflow: str, limit: int, visible: Visible = ALL_NAMES
) -> TickGrid | None:
    """Returns None if the workflow isn't published and has no runs."""
    db = queries.database
    with db.transaction():
        columns = _read_columns(db, workflow, limit + 1, visible)
        current = [(runs[0].brief, runs[0].version) for runs in columns[:limit]]
        if (grid := draw_grid(db, queries.graphs, workflow, current)) is None:
            return None
        shown = columns[: len(grid.runs)]
        earlier = {
            first.brief.id: [run.brief for run in others[:MAX_EARLIER]]
            for first, *others in shown
            if others
        }
        ticks = [runs[0].tick for runs in shown]
        skipped = _read_skipped(queries, workflow, ticks[-1] if len(shown) < len(columns) else 0)
        return TickGrid(grid, _read_details(queries, grid), earlier, _join_streaks(skipped, ticks))


def _read_details(queries: RunQueries, grid: GridView) -> list[RunView]:
    return [view for run in grid.runs if (view := queries.run(run.id))]


def _read_columns(db: Database, workflow: str, limit: int, visible: Visible) -> list[list[_Run]]:
    """Returns the runs of each column. The newest tick comes first, and so does its current run."""

    def read(sql: str) -> list[_Run]:
        rows = db.query(sql.format(only=visible.run_sql()), (workflow, limit))
        return [_Run(tick, name, version, RunBriefView(*run)) for tick, name, version, *run in rows]

    of_tick = defaultdict[tuple[int, str], list[_Run]](list)
    for run in sorted(read(_OF_TICKS), key=_weight, reverse=True):
        of_tick[run.tick, run.schedule].append(run)
    columns = [*of_tick.values(), *([run] for run in read(_WITHOUT_TICK))]
    return sorted(columns, key=lambda runs: (runs[0].tick, runs[0].brief.seq), reverse=True)


def _weight(run: _Run) -> tuple[bool, bool, int, int]:
    """An active run stands for its tick, or else the last one to end. As for failing workflows, a
    cancelled run doesn't count beside others."""
    brief = run.brief
    return brief.ended is None, brief.state != RunState.CANCELLED, brief.ended or 0, brief.seq


def _read_skipped(queries: RunQueries, workflow: str, since: int) -> list[Skipped]:
    if (definition := newest_version(queries, workflow)) is None:
        return []
    found = []
    for name in schedules_of(definition):
        values = name, workflow, name if is_named(name) else "", since
        tz = time_zone_of(definition, name)
        found += [Skipped(name, tz, *row) for row in queries.database.query(_SKIPPED, values)]
    return found


def _join_streaks(skipped: list[Skipped], run_ticks: list[int]) -> list[Skipped]:
    def place(each: Skipped) -> tuple[str, int]:
        return each.schedule, sum(tick > each.tick for tick in run_ticks)

    joined: list[Skipped] = []
    for _, group in groupby(skipped, place):
        streak = list(group)
        if len(streak) > MAX_SKIPPED_COLUMNS:
            streak = [streak[-1]._replace(ticks=sum(each.ticks for each in streak))]
        joined += streak
    return joined
