"""Finds the links that `apply` can't compute, because they depend on time zones."""

from __future__ import annotations

import zoneinfo
from collections.abc import Iterator
from contextlib import suppress
from functools import cache, partial

from grampus.domain.schedules.awaited_tick import awaited_tick
from grampus.domain.schedules.needs import needs_of_follower
from grampus.domain.schedules.schedule_names import find_schedule
from grampus.domain.schedules.window import Find
from grampus.domain.templates.references import TemplateError
from grampus.domain.workflow import Wait
from grampus.errors import InvalidInput
from grampus.ledger.apply_versions import LINK_VERSION
from grampus.ledger.links.commands import CloseLink, FillLinks, FoundLink
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version, read_window

#: One command has at most so many runs. It takes no further run once it has so many links.
MAX_RUNS, MAX_LINKS = 200, 500
#: A wait in another state hasn't let anything through.
_HAS_WAITED = ("SUCCEEDED", "FAILED", "TIMED_OUT")
#: A run in an unknown time zone, or with a shift that is out of range, gets no links.
_NOT_COMPUTABLE = (zoneinfo.ZoneInfoNotFoundError, InvalidInput, TemplateError)


def next_commands(queries: RunQueries, now: int) -> list[CloseLink | FillLinks] | None:
    """Returns None before apply version 11."""
    if not queries.has_version(LINK_VERSION):
        return None
    with queries.database.transaction():
        return [*_close_periods(queries, now), *_fill(queries, now)]


def _close_periods(queries: RunQueries, now: int) -> Iterator[CloseLink]:
    for run, name, workflow, version, tick in queries.database.query(
        "SELECT DISTINCT l.run, l.open, r.workflow, r.version, r.tick FROM run_link l"
        " CROSS JOIN run r ON r.id = l.run WHERE l.open != '' LIMIT ?",
        (MAX_RUNS,),
    ):
        graph = queries.graph(workflow, version)
        schedule = None if graph is None else find_schedule(graph.workflow, name)
        with suppress(*_NOT_COMPUTABLE):  # Another leader may know the time zone.
            needs = [] if schedule is None else needs_of_follower(schedule, tick)
            first, last = needs[0][1:] if needs else (tick, tick)
            yield CloseLink(now, run, first, last)


def _fill(queries: RunQueries, now: int) -> Iterator[FillLinks]:
    db, find = queries.database, cache(partial(newest_version, queries))
    if (below := db.value("SELECT below FROM unlinked")) is None:
        return
    links, reached = list[FoundLink](), 0
    for run, reached, workflow, version, tick in db.query(  # noqa: B007
        "SELECT id, seq, workflow, version, tick FROM run WHERE seq < ? ORDER BY seq DESC LIMIT ?",
        (below, MAX_RUNS),
    ):
        if (graph := queries.graph(workflow, version)) is not None:
            with suppress(*_NOT_COMPUTABLE):
                links += list(_earlier_links(queries, run, graph, tick, find))[:MAX_LINKS]
        if len(links) >= MAX_LINKS:
            break
    yield FillLinks(now, below, reached, tuple(links))


def _earlier_links(
    queries: RunQueries, run: str, graph: Graph, tick: int, find: Find
) -> Iterator[FoundLink]:
    db, workflow = queries.database, graph.workflow
    planned = db.one("SELECT schedule FROM run_tick WHERE run = ?", (run,))
    if planned and (schedule := find_schedule(workflow, planned[0] or workflow.name)):
        yield from (FoundLink(run, None, *need) for need in needs_of_follower(schedule, tick))
    if graph.is_airflow:
        sql = "SELECT reader, workflow, task, tick FROM airflow_input WHERE run = ?"
        for reader, other, task, read in db.query(sql, (run,)):
            used = f"{other}/{task}" if task else other
            yield FoundLink(run, graph.index[reader], used, read, read)
    for index, each in enumerate(graph.tasks):
        wait = each.action
        if isinstance(wait, Wait) and wait.after and queries.task_state(run, index) in _HAS_WAITED:
            tz, name = read_window(queries, run, workflow, tick).tz, wait.after.partition("/")[0]
            if (awaited := awaited_tick(name, tick, tz, wait.tick, find)) is not None:
                yield FoundLink(run, index, wait.after, awaited, awaited)
