"""Finds the links that `apply` can't compute, because they depend on time zones."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from grampus.domain.schedules.needs import needs_of_follower
from grampus.domain.schedules.schedule_names import find_schedule
from grampus.ledger.links.commands import CloseLink, EarlierLink, FillLinks
from grampus.ledger.links.earlier_changes import judge_link
from grampus.ledger.links.earlier_links import NOT_COMPUTABLE, links_of_run
from grampus.ledger.runs.queries.queries import RunQueries

#: One command has at most so many runs. It takes no further run once it has so many links.
MAX_RUNS, MAX_LINKS = 200, 500


def next_commands(queries: RunQueries, now: int) -> list[CloseLink | FillLinks] | None:
    """Returns None before apply version 11."""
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
        with suppress(*NOT_COMPUTABLE):  # Another leader may know the time zone.
            needs = [] if schedule is None else needs_of_follower(schedule, tick)
            first, last = needs[0][1:] if needs else (tick, tick)
            yield CloseLink(now, run, first, last)


def _fill(queries: RunQueries, now: int) -> Iterator[FillLinks]:
    db = queries.database
    if (below := db.value("SELECT below FROM unlinked")) is None:
        return
    links, reached = list[EarlierLink](), 0
    sql = "SELECT id, seq FROM run WHERE seq < ? ORDER BY seq DESC LIMIT ?"
    for run, reached in db.query(sql, (below, MAX_RUNS)):  # noqa: B007
        found = list(links_of_run(queries, run))[:MAX_LINKS]
        links += [judge_link(queries, graph, link) for graph, link in found]
        if len(links) >= MAX_LINKS:
            break
    yield FillLinks(now, below, reached, tuple(links))
