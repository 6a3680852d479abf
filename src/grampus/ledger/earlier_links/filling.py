"""Works out what the runs from before apply version 11 have used, since they recorded no links.

That needs time zones, so no script can do it. The leader does, right after a migration.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial

from grampus.domain.schedules.awaited_tick import awaited_tick
from grampus.domain.schedules.schedule_names import find_schedule, workflow_of
from grampus.domain.workflow import Wait, Workflow
from grampus.ledger.earlier_links.judging import judge_link
from grampus.ledger.links.commands import EarlierLink, FillLinks, FoundLink
from grampus.ledger.links.leader_work import MAX_RUNS, NOT_COMPUTABLE
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version, read_window
from grampus.ledger.succeeded_ticks.upstreams import read_follower_needs

#: One command takes no further run once it has so many links.
MAX_LINKS = 500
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


def fill_links(queries: RunQueries, now: int) -> Iterator[FillLinks]:
    """Yields the next part of the work, if any is left. Call it within a transaction."""
    db = queries.database
    if (below := db.value("SELECT below FROM unlinked")) is None:
        return
    links, reached = list[EarlierLink](), 0
    sql = "SELECT id, seq FROM run WHERE seq < ? ORDER BY seq DESC LIMIT ?"
    for run, reached in db.query(sql, (below, MAX_RUNS)):  # noqa: B007
        found = list(_links_of_run(queries, run))[:MAX_LINKS]
        links += [judge_link(queries, graph, link) for graph, link in found]
        if len(links) >= MAX_LINKS:
            break
    yield FillLinks(now, below, reached, tuple(links))


def _links_of_run(queries: RunQueries, run: str) -> Iterator[tuple[Graph, FoundLink]]:
    row = queries.database.one("SELECT workflow, version, tick FROM run WHERE id = ?", (run,))
    if row is not None and (graph := queries.graph(*row[:2])) is not None:
        with suppress(*NOT_COMPUTABLE):
            yield from ((graph, link) for link in _find_links(queries, run, graph, row[2]))


def _find_links(queries: RunQueries, run: str, graph: Graph, tick: int) -> Iterator[FoundLink]:
    db, workflow = queries.database, graph.workflow
    planned = db.one("SELECT schedule FROM run_tick WHERE run = ?", (run,))
    if planned and (schedule := find_schedule(workflow, planned[0] or workflow.name)):
        needs = read_follower_needs(queries, schedule, tick)
        yield from (FoundLink(run, None, *need) for need in needs)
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
