"""Works out what the runs from before apply version 11 have used, since they recorded no links."""

from __future__ import annotations

import zoneinfo
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from contextlib import suppress
from functools import cache, partial

from grampus.domain.scalars.duration import UNITS
from grampus.domain.schedules.awaited_tick import ALL, awaited_tick
from grampus.domain.schedules.needs import follower_tick, needs_of_follower
from grampus.domain.schedules.schedule_names import find_schedule, schedules_of, workflow_of
from grampus.domain.templates.references import TemplateError
from grampus.domain.workflow import Wait, Workflow
from grampus.errors import InvalidInput
from grampus.ledger.links.commands import FoundLink
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version, read_window
from grampus.ledger.succeeded_ticks.run_links import find_top

#: A run in an unknown time zone, or with a shift that is out of range, gets no links.
NOT_COMPUTABLE = (zoneinfo.ZoneInfoNotFoundError, InvalidInput, TemplateError)
#: A wait in another state hasn't let anything through.
_END_OF_WAIT = """
SELECT ended FROM task_run WHERE run = ? AND idx = ?
AND state IN ('SUCCEEDED', 'FAILED', 'TIMED_OUT')
"""
#: A rerun has no inputs of its own for the tasks that it has reused.
_AIRFLOW_INPUTS = """
WITH RECURSIVE earlier (id) AS (SELECT ? UNION SELECT source FROM earlier JOIN rerun ON run = id)
SELECT DISTINCT reader, workflow, task, tick FROM earlier CROSS JOIN airflow_input ON run = id
"""


def links_of_run(queries: RunQueries, run: str) -> Iterator[tuple[Graph, FoundLink]]:
    row = queries.database.one("SELECT workflow, version, tick FROM run WHERE id = ?", (run,))
    if row is not None and (graph := queries.graph(*row[:2])) is not None:
        with suppress(*NOT_COMPUTABLE):
            yield from ((graph, link) for link in _find_links(queries, run, graph, row[2]))


def _find_links(queries: RunQueries, run: str, graph: Graph, tick: int) -> Iterator[FoundLink]:
    db, workflow = queries.database, graph.workflow
    planned = db.one("SELECT schedule FROM run_tick WHERE run = ?", (run,))
    if planned and (schedule := find_schedule(workflow, planned[0] or workflow.name)):
        yield from (FoundLink(run, None, *need) for need in needs_of_follower(schedule, tick))
    for reader, other, task, read in db.query(_AIRFLOW_INPUTS, (run,)) if graph.is_airflow else ():
        if reader in graph.index:
            used = f"{other}/{task}" if task else other
            yield FoundLink(run, graph.index[reader], used, read, read)
    for index, each in enumerate(graph.tasks):
        wait = each.action
        if isinstance(wait, Wait) and wait.after and (end := db.one(_END_OF_WAIT, (run, index))):
            tz, name = read_window(queries, run, workflow, tick).tz, workflow_of(wait.after)
            find = partial(_version_at, queries, end[0])
            if (awaited := awaited_tick(name, tick, tz, wait.tick, find)) is not None:
                yield FoundLink(run, index, wait.after, awaited, awaited)


def _version_at(queries: RunQueries, at: int, name: str) -> Workflow | None:
    """Returns the version that was the newest then, because its schedule may have moved since."""
    sql = "SELECT max(version) FROM workflow_version WHERE name = ? AND trial = 0"
    version = queries.database.value(f"{sql} AND applied_at <= ?", (name, at))
    graph = queries.graph(name, version or 0)
    return newest_version(queries, name) if graph is None else graph.workflow


def find_users(
    queries: RunQueries, upstream: str, first: int, last: int
) -> Iterator[tuple[FoundLink, tuple[str, str]]]:
    """Yields at least the links to these ticks, each with its top run and the path of its task."""
    for run in sorted(set(_candidates(queries, upstream, first, last))):
        for graph, link in links_of_run(queries, run):
            task = "" if link.index is None else graph.label(link.index)
            top = find_top(queries.database, queries.graph, run, task)
            if top is not None and workflow_of(link.used) == upstream:
                yield link, top


def _candidates(queries: RunQueries, upstream: str, first: int, last: int) -> Iterator[str]:
    db, where = queries.database, "WHERE workflow = ? AND tick BETWEEN ? AND ?"
    for (run,) in db.query(f"SELECT run FROM airflow_input {where}", (upstream, first, last)):
        yield run
    for (name,) in db.query("SELECT name FROM workflow WHERE deleted = 0"):
        if (workflow := newest_version(queries, name)) is None:
            continue
        for schedule in schedules_of(workflow).values():
            if upstream in schedule.after:
                values = name, follower_tick(schedule, first), last
                yield from (run for (run,) in db.query(f"SELECT run FROM run_tick {where}", values))
        for wait in (task.action for task in workflow.tasks):
            if isinstance(wait, Wait) and workflow_of(wait.after or "") == upstream:
                yield from _waiting_runs(queries, workflow, wait, first, last)


def _waiting_runs(
    queries: RunQueries, workflow: Workflow, wait: Wait, first: int, last: int
) -> list[str]:
    """It includes a day on either side, in case the awaited schedule has moved."""
    find, day = cache(partial(newest_version, queries)), UNITS["d"]
    shift = None if wait.tick == ALL else wait.tick  # The earlier runs waited for one tick.

    def awaited(row: tuple[str, int]) -> int:
        tz = read_window(queries, row[0], workflow, row[1]).tz
        return awaited_tick(workflow_of(wait.after or ""), row[1], tz, shift, find) or 0

    sql = "SELECT id, tick FROM run WHERE workflow = ? ORDER BY tick"
    runs = queries.database.query(sql, (workflow.name,))
    begin = bisect_left(runs, first - day, key=awaited)
    return [run for run, _ in runs[begin : bisect_right(runs, last + day, key=awaited)]]
