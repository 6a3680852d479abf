"""Finds the links that `apply` can't compute, because they depend on time zones."""

from __future__ import annotations

import zoneinfo
from collections.abc import Iterator
from contextlib import suppress

from grampus.domain.schedules.schedule_names import find_schedule
from grampus.domain.templates.references import TemplateError
from grampus.errors import InvalidInput
from grampus.ledger.links.commands import CloseLink, CloseLinks
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.succeeded_ticks.upstreams import read_follower_needs

#: A run in an unknown time zone, or with a shift that is out of range, gets no links.
NOT_COMPUTABLE = (zoneinfo.ZoneInfoNotFoundError, InvalidInput, TemplateError)
#: One proposal is about at most so many runs.
MAX_RUNS = 200


def close_periods(queries: RunQueries, now: int) -> Iterator[CloseLink]:
    for run, name, workflow, version, tick in queries.database.query(
        "SELECT DISTINCT l.run, l.open, r.workflow, r.version, r.tick FROM run_link l"
        " CROSS JOIN run r ON r.id = l.run WHERE l.open != '' LIMIT ?",
        (MAX_RUNS,),
    ):
        graph = queries.graph(workflow, version)
        schedule = None if graph is None else find_schedule(graph.workflow, name)
        with suppress(*NOT_COMPUTABLE):  # Another leader may know the time zone.
            needs = [] if schedule is None else read_follower_needs(queries, schedule, tick)
            first, last = needs[0][1:] if needs else (tick, tick)
            if others := {x.name: (x.first, x.last) for x in needs if x[1:] != (first, last)}:
                yield CloseLinks(now, run, first, last, others)
            else:
                yield CloseLink(now, run, first, last)
