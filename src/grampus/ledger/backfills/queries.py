"""Queries about backfills, for `RunReaders.query`."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.schedules.schedule_names import find_schedule, schedule_of, time_zone_of
from grampus.domain.schedules.window import TickSource, tick_sources
from grampus.domain.workflow import Param, Schedule
from grampus.ledger.backfills.follower_inputs import read_inputs
from grampus.ledger.backfills.repair_rows import read_scope
from grampus.ledger.backfills.rows import CANCELLED, PAUSED, REPAIR, RUNNING
from grampus.ledger.backfills.ticks import tick_results
from grampus.ledger.backfills.waits import why_waits
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.views import RunView
from grampus.ledger.tick_windows.dated import covered_among

_COLUMNS = (
    "id, seq, schedule, workflow, version, params, selected, first, last, ticks, max_parallel,"
    " max_failed, state, changed_by, next_tick, again, passed, open, succeeded, failed, cancelled,"
    " failures, author, created, ended"
)
_HAS_REPAIR = f"SELECT 1 FROM backfill WHERE seq > ? AND cause = ? AND selected = '{REPAIR}'"


class BackfillView(Struct, frozen=True, kw_only=True):
    """A backfill; see the table `backfill`."""

    id: str
    seq: int
    schedule: str
    workflow: str
    version: int
    params: dict[str, Any]
    selected: str
    first: int
    last: int
    ticks: int
    max_parallel: int
    max_failed: int
    state: str
    next_tick: int | None
    again: int | None
    passed: int
    open: int
    succeeded: int
    failed: int
    cancelled: int
    author: str
    created: int
    ended: int | None
    #: Why it is paused or cancelled, or why its next run waits; "" otherwise.
    reason: str
    #: Time zone of its schedule.
    tz: str
    reverse: bool = False
    tasks: str = ""
    without_run: str = "stop"
    dependents: bool = False
    cause: str = ""

    @property
    def is_listed(self) -> bool:
        """True if `dependent_ticks` has its ticks."""
        return bool(self.cause) or self.selected == "outdated"


class TickPlan(Struct, frozen=True):
    """The values from which the ticks and params of a backfill are computed. They never change."""

    schedule: Schedule
    params: tuple[Param, ...]
    airflow_rules: int = 0
    #: What determines its ticks. For a schedule with `after`, these are of other workflows.
    sources: Sequence[TickSource] = ()


class TickFailure(Struct, frozen=True):
    """A tick of a backfill that has not succeeded."""

    tick: int
    run: str
    state: str
    #: Why no run could be created, or "".
    reason: str
    #: None if there is none, or if it was deleted.
    view: RunView | None


def list_backfills(
    queries: RunQueries,
    limit: int,
    before: int | None = None,
    workflow: str | None = None,
    visible: Visible = ALL_NAMES,
) -> list[BackfillView]:
    """Returns backfills with a lower `seq` than `before`, the newest first."""
    with queries.database.transaction():
        rows = queries.database.query(
            f"SELECT {_COLUMNS} FROM backfill WHERE seq < ?1 AND (?2 IS NULL OR workflow = ?2)"
            f" AND {visible.sql('+workflow')} ORDER BY seq DESC LIMIT ?3",
            (2**62 if before is None else before, workflow, limit),
        )
        return [_view(queries, row) for row in rows]


def find_backfills(
    queries: RunQueries, id: str, visible: Visible = ALL_NAMES
) -> list[BackfillView]:
    """Returns the backfills whose id begins with `id`, at most two; the newest one for `last`."""
    if id == "last":
        return list_backfills(queries, 1, visible=visible)
    with queries.database.transaction():
        rows = queries.database.query(
            f"SELECT {_COLUMNS} FROM backfill WHERE id >= ? AND id < ?"
            f" AND {visible.sql('+workflow')} ORDER BY id LIMIT 2",
            (id, f"{id}~"),
        )
        return [_view(queries, row) for row in rows]


def running_backfills(queries: RunQueries) -> list[str]:
    """Returns the ids of the backfills that may start a run now, the oldest first."""
    found = queries.database.query(
        "SELECT id FROM backfill WHERE ended IS NULL AND state = 'RUNNING'"
        " AND (next_tick IS NOT NULL OR again IS NOT NULL) ORDER BY seq"
    )
    return [id for (id,) in found]


def read_plan(queries: RunQueries, backfill: str) -> TickPlan | None:
    """Returns the plan of a backfill, or None if there is no such backfill."""
    found = queries.database.one(
        "SELECT workflow, version, schedule FROM backfill WHERE id = ?", (backfill,)
    )
    if found is None:
        return None
    graph = queries.graph(found[0], found[1])
    assert graph is not None
    workflow = graph.workflow
    sources = tick_sources(workflow, found[2], partial(newest_version, queries))
    schedule = schedule_of(workflow, found[2]) or Schedule()  # A dependent may have none.
    return TickPlan(schedule, workflow.params, workflow.airflow_rules, sources)


def dependent_ticks(queries: RunQueries, backfill: str) -> tuple[int, ...]:
    sql = "SELECT tick FROM backfill_dependent WHERE backfill = ? ORDER BY tick"
    return tuple(tick for (tick,) in queries.database.query(sql, (backfill,)))


def caused_by(queries: RunQueries, backfill: BackfillView) -> list[tuple[str, str]]:
    """Returns the ID and workflow of each backfill that reruns this one's dependents."""
    sql = "SELECT id, workflow FROM backfill WHERE seq > ? AND cause = ? ORDER BY seq"
    return list(queries.database.query(sql, (backfill.seq, backfill.id)))


def read_covered_ticks(queries: RunQueries, schedule: str, ticks: Sequence[int]) -> set[int]:
    return covered_among(queries.database, queries.graph, schedule, ticks)


def read_results(queries: RunQueries, schedule: str, first: int, last: int) -> dict[int, int]:
    """Returns the outcomes of the ticks of a schedule from `first` to `last`, as numbers of
    `selection`."""
    return tick_results(queries.database, schedule, first, last)


def list_failures(queries: RunQueries, backfill: str, limit: int) -> list[TickFailure]:
    """Returns the first ticks that have failed or were cancelled."""
    rows = queries.database.query(
        "SELECT tick, run, state, reason FROM backfill_tick WHERE backfill = ?"
        " AND state IN ('FAILED', 'CANCELLED') ORDER BY tick LIMIT ?",
        (backfill, limit),
    )
    return [
        TickFailure(tick, run, state, reason, queries.run(run) if run else None)
        for tick, run, state, reason in rows
    ]


def _view(queries: RunQueries, row: tuple[Any, ...]) -> BackfillView:
    values = dict(zip(_COLUMNS.split(", "), row, strict=True))
    by, failures = values.pop("changed_by"), values.pop("failures")
    values["params"] = msgspec.json.decode(values["params"])
    sql = "SELECT reverse, tasks, without_run, dependents, cause FROM backfill WHERE id = ?"
    reverse, tasks, without_run, dependents, cause = queries.database.one(sql, (values["id"],))
    values["reverse"] = bool(reverse)
    values.update(tasks=tasks, without_run=without_run, dependents=bool(dependents), cause=cause)
    if values["selected"] == REPAIR:
        scope = read_scope(queries.database, values["id"])
        values.update(dependents=scope.dependents)
        values.update(without_run="run" if scope.asks_followers else "stop")
    elif not dependents:
        values["dependents"] = (
            queries.database.one(_HAS_REPAIR, (values["seq"], values["id"])) is not None
        )
    view = BackfillView(**values, reason="", tz=_time_zone(queries, values))
    reason, tick = "", view.next_tick if view.again is None else view.again
    if view.state == CANCELLED:
        reason = f"cancelled by {by}"
    elif view.state == PAUSED:
        reason = f"paused by {by}" if by else f"paused by max_failed: {failures} failed"
    elif view.state == RUNNING and tick is not None:
        reason = why_waits(
            queries.database,
            queries.graph,
            view.workflow,
            view.id,
            tick,
            view.open,
            view.max_parallel,
        ) or _why_no_input(queries, view, tick)
    return msgspec.structs.replace(view, reason=reason)


def _why_no_input(queries: RunQueries, view: BackfillView, tick: int) -> str:
    graph = None if view.is_listed else queries.graph(view.workflow, view.version)
    schedule = None if graph is None else find_schedule(graph.workflow, view.schedule)
    if schedule is not None and (inputs := read_inputs(queries, schedule, tick)).state == "coming":
        return f"{inputs.name} has to succeed for the next tick first"
    return ""


def _time_zone(queries: RunQueries, values: dict[str, Any]) -> str:
    graph = queries.graph(values["workflow"], values["version"])
    return "UTC" if graph is None else time_zone_of(graph.workflow, values["schedule"])
