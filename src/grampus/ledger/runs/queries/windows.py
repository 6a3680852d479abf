"""Reads the windows of runs: their ticks, the ticks before these, and their time zones."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from grampus.domain.flow.start_params import StartedWorkflow
from grampus.domain.schedules.schedule_names import schedules_of, workflow_of
from grampus.domain.schedules.window import (
    TickSource,
    Window,
    own_window,
    passed_window,
    tick_sources,
)
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import RunView


def newest_version(queries: RunQueries, name: str) -> Workflow | None:
    """Returns the newest definition of a workflow, or None."""
    version = queries.database.value(
        "SELECT version FROM workflow WHERE name = ? AND deleted = 0", (name,)
    )
    graph = None if version is None else queries.graph(name, version)
    return None if graph is None else graph.workflow


def read_window(queries: RunQueries, run: str, workflow: Workflow, tick: int) -> Window:
    """Returns the window of a run, given its definition and its tick."""
    db, name = queries.database, ""
    row = db.one("SELECT tz, start, schedule FROM run_window WHERE run = ?", (run,))
    if row is not None:
        return Window(tick, *row)
    if workflow.schedules:
        name = db.value("SELECT schedule FROM origin WHERE run = ?", (run,)) or ""
    return own_window(workflow, tick, name, partial(newest_version, queries))


def read_covered(queries: RunQueries, run: str, graph: Graph, window: Window) -> int | None:
    """Returns `tick.covered` of a run that has started; None if it can't read that value."""
    if not graph.can_read_covered:
        return None
    sql = "SELECT covered FROM run_coverage WHERE run = ?"
    covered: int | None = queries.database.value(sql, (run,))
    return window.begin if covered is None else covered


def find_window(queries: RunQueries, run: str) -> Window | None:
    """Returns the window of a run, or None if there is no such run."""
    row = queries.run_inputs(run)
    graph = None if row is None else queries.graph(row[0], row[1])
    if row is None or graph is None:
        return None
    return read_window(queries, run, graph.workflow, row[3])


def read_started_workflow(
    queries: RunQueries, name: str, window: Window, version: int | None = None
) -> StartedWorkflow | None:
    """Returns a workflow that a run with this window starts, by default in its newest version."""
    if version is None:
        sql = "SELECT version FROM workflow WHERE name = ? AND deleted = 0"
        version = queries.database.value(sql, (name,))
    if version is None or (graph := queries.graph(name, version)) is None:
        return None
    workflow = graph.workflow
    window = passed_window(window, workflow)
    return StartedWorkflow(name, version, workflow.params, window, tested=workflow.tested_params)


def read_tick_sources(queries: RunQueries, workflow: Workflow, like: str = "") -> list[TickSource]:
    """Returns what determines the window of a run that a user starts. `like` is the full name of
    the schedule behind an earlier run that the new one resembles, or ""."""
    find = partial(newest_version, queries)
    if like and workflow_of(like) != workflow.name:
        other = find(workflow_of(like))
        if other is not None and like in schedules_of(other):
            workflow = other
    return tick_sources(workflow, like, find)


def read_tick_zones(queries: RunQueries, runs: Iterable[RunView]) -> dict[str, str]:
    """Returns the time zones of the ticks of these runs, by run ID."""
    zones = {}
    for run in runs:
        if graph := queries.graph(run.workflow, run.version):
            zones[run.id] = read_window(queries, run.id, graph.workflow, run.tick).tz
    return zones
