"""Reads what a date would use and write according to its definition, even if it has never run."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from grampus.domain.datasets.date_names import NamedUse
from grampus.domain.schedules.awaited_tick import ALL, awaited_tick
from grampus.domain.schedules.following import Period
from grampus.domain.schedules.needs import Need, need_of_period
from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.periods import spans_of
from grampus.domain.schedules.schedule_names import find_schedule, time_zone_of, workflow_of
from grampus.domain.schedules.window import own_window
from grampus.domain.workflow import Wait
from grampus.ledger.datasets.date_names import read_date_names
from grampus.ledger.links.leader_work import NOT_COMPUTABLE
from grampus.ledger.runs.former_names import present_name
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.succeeded_ticks.upstreams import read_follower_needs, read_upstream

#: The most dates that are remembered.
_MAX_DATES = 200_000
_VERSIONS = "SELECT count(*), total(version), total(deleted) FROM workflow"


class Declared(NamedTuple):
    #: What it follows, and what its tasks wait for.
    needs: tuple[Need, ...] = ()
    uses: tuple[NamedUse, ...] = ()


class Declarations:
    """Rendering templates is slow, so keep this between queries if you ask often."""

    def __init__(self) -> None:
        self._versions: object = None
        self._known: dict[tuple[Date, str], Declared] = {}

    def refresh(self, queries: RunQueries) -> None:
        """Call it first in each query. It forgets everything if a workflow has been published."""
        versions = queries.database.one(_VERSIONS)
        if versions != self._versions or len(self._known) > _MAX_DATES:
            self._versions, self._known = versions, {}

    def of(self, queries: RunQueries, date: Date, run: str) -> Declared:
        """`run` is the date's newest run, or "". Its params count."""
        if (date, run) not in self._known:
            self._known[date, run] = Declared()
            with suppress(*NOT_COMPUTABLE):
                uses = read_date_names(queries, *date, run)
                self._known[date, run] = Declared(tuple(_needs(queries, *date)), tuple(uses))
        return self._known[date, run]


def _needs(queries: RunQueries, name: str, tick: int) -> Iterator[Need]:
    find = partial(newest_version, queries)
    if (workflow := find(workflow_of(name))) is None:
        return
    if (schedule := find_schedule(workflow, name)) is not None:
        yield from read_follower_needs(queries, schedule, tick)
    tz = time_zone_of(workflow, name)
    for wait in (task.action for task in workflow.tasks):
        if not isinstance(wait, Wait) or wait.after is None:
            continue
        target = present_name(queries.database, wait.after)
        moved = None if wait.tick == ALL else wait.tick
        if wait.period is not None:
            spans = spans_of(wait.period, tick, tz, moved)
            period = Period(spans[0].first, spans[-1].last)
            upstream = read_upstream(queries, workflow_of(target))
            yield need_of_period(wait, period, upstream)._replace(name=target)
        elif wait.tick == ALL:
            start = own_window(workflow, tick, name, find).start
            first, last = sorted((tick - 1 if start is None else start, tick))
            yield Need(target, first + 1, last)
        elif (awaited := awaited_tick(workflow_of(target), tick, tz, moved, find)) is not None:
            yield Need(target, awaited, awaited)
