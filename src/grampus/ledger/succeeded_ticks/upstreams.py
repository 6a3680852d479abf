"""Reads which ticks of the workflows before it a follower needs, and which of them are lacking."""

from __future__ import annotations

from functools import partial

from grampus.domain.schedules.following import Period, planned_in
from grampus.domain.schedules.needs import Need, Upstream, needs_of_follower
from grampus.domain.schedules.window import tick_sources
from grampus.domain.workflow import Schedule
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.tick_uses import read_tick_use
from grampus.ledger.succeeded_ticks.tick_history import TickHistory


def read_upstream(queries: RunQueries, name: str) -> Upstream:
    """`name` is a workflow, which may not exist."""
    find = partial(newest_version, queries)
    sources = [] if (workflow := find(name)) is None else tick_sources(workflow, "", find)
    return Upstream(sources, read_tick_use(queries.database, queries.graph, name))


def read_follower_needs(queries: RunQueries, schedule: Schedule, tick: int) -> list[Need]:
    return needs_of_follower(schedule, tick, partial(read_upstream, queries))


def planned_for(queries: RunQueries, need: Need) -> set[int]:
    """Returns the ticks that a follower with `per` needs."""
    return planned_in(need.name, Period(need.first, need.last), partial(newest_version, queries))


def read_done(queries: RunQueries, schedule: Schedule, need: Need, planned: set[int]) -> set[int]:
    """Returns those of the `planned` ticks that have succeeded, or that another makes up for."""
    sql = "SELECT tick FROM data WHERE name = ? AND tick BETWEEN ? AND ?"
    done = planned & {tick for (tick,) in queries.database.query(sql, need)}
    if workflow := newest_version(queries, need.name):
        history = TickHistory(queries, workflow, "")
        # Most of a period that is under way lies in the future, and needs no look.
        reached = max(history.newest_success(), history.newest_outcome())
        done |= {x for x in planned - done if x <= reached and history.is_made_up_for(x)}
    return done
