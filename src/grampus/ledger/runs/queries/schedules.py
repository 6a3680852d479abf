"""Queries about schedules and their ticks."""

from __future__ import annotations

from functools import partial
from typing import Any

from msgspec.structs import replace

from grampus.domain.access.visible import Visible
from grampus.domain.schedules.schedule_names import find_schedule, name_range, workflow_of
from grampus.domain.workflow import Schedule
from grampus.ledger.runs.dag_rows import count_room, read_last_run
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.workflows import read_pause_end
from grampus.ledger.runs.tick_uses import read_needed_dates
from grampus.ledger.runs.views import DagScheduleView, ScheduleView, TickView
from grampus.storage.sqlite import Database

_SCHEDULE = """
SELECT s.workflow, s.version, s.paused, s.paused_by, w.paused, s.next_tick, s.since,
    (SELECT value FROM meta WHERE key = 'revision')
FROM schedule s JOIN workflow w ON w.name = substr(s.workflow, 1, instr(s.workflow || '/', '/') - 1)
"""
_TICK = "SELECT tick, last, count, outcome, run, reason, at FROM tick WHERE workflow = ?"
_EVENT = """
SELECT received, received, count, outcome, run, reason, at, event, topic, stage, grp
FROM event_start WHERE schedule = ?
"""


def read_schedule(db: Database, graphs: GraphCache, workflow: str) -> ScheduleView | None:
    """Returns the schedule with this full name, or None."""
    row = db.one(_SCHEDULE + "WHERE s.workflow = ?", (workflow,))
    return None if row is None else _view(db, graphs, row)


def read_schedules(
    db: Database, graphs: GraphCache, limit: int, after: str, visible: Visible
) -> list[ScheduleView]:
    """Returns schedules by name, beginning after the name `after`."""
    only = visible.sql("substr(s.workflow, 1, instr(s.workflow || '/', '/') - 1)")
    rows = db.query(
        f"{_SCHEDULE}WHERE s.workflow > ? AND {only} ORDER BY s.workflow LIMIT ?", (after, limit)
    )
    return [_view(db, graphs, row) for row in list(rows)]


def read_schedules_of(db: Database, graphs: GraphCache, workflow: str) -> list[ScheduleView]:
    """Returns all schedules of a workflow."""
    rows = db.query(
        _SCHEDULE + "WHERE s.workflow = ? OR (s.workflow > ? AND s.workflow < ?)"
        " ORDER BY s.workflow",
        name_range(workflow),
    )
    return [_view(db, graphs, row) for row in rows]


def read_ticks(db: Database, workflow: str, limit: int, before: int | None) -> list[TickView]:
    """Returns recorded ticks that were planned before `before`, the newest first."""
    rows = db.query(
        _TICK + " AND tick < ? ORDER BY tick DESC LIMIT ?",
        (workflow, 2**62 if before is None else before, limit),
    )
    return [_tick(row) for row in rows]


def read_event_starts(
    db: Database, workflow: str, limit: int, before: int | None
) -> list[TickView]:
    """Returns the outcomes of events for a schedule, beginning before the revision `before`, the
    newest first."""
    rows = db.query(
        _EVENT + " AND event < ? ORDER BY event DESC LIMIT ?",
        (workflow, 2**62 if before is None else before, limit),
    )
    return [replace(_tick(row), kept=row[-2] == "kept", group=row[-1]) for row in rows]


def _count_kept(db: Database, name: str, schedule: Schedule) -> int:
    if schedule.event is not None:
        sql = "SELECT count FROM event_backlog WHERE schedule = ? AND stage = 'kept'"
    elif schedule.after:
        sql = "SELECT count(*) FROM kept_tick WHERE schedule = ? AND is_due = 0"
    else:
        return 0
    return db.value(sql, (name,)) or 0


def has_event_starts_before(db: Database, before: int) -> bool:
    """Returns True if outcomes of events were recorded before the time `before`."""
    found = db.one(
        "SELECT 1 FROM event_start WHERE at < ? AND outcome != 'waiting' LIMIT 1", (before,)
    )
    return found is not None


def has_ticks_before(db: Database, before: int) -> bool:
    """Returns True if ticks were recorded before the time `before`."""
    return db.one("SELECT 1 FROM tick WHERE at < ? LIMIT 1", (before,)) is not None


def _view(db: Database, graphs: GraphCache, row: tuple[Any, ...]) -> ScheduleView:
    name, version, paused, paused_by, workflow_paused, next_tick, since, revision = row
    graph = graphs.get(db, workflow_of(name), version)
    schedule = None if graph is None else find_schedule(graph.workflow, name)
    assert graph is not None
    assert schedule is not None
    read = read_ticks if schedule.event is None else read_event_starts
    newest = read(db, name, 1, None)
    dates = read_needed_dates(db, partial(graphs.get, db), name, schedule)
    dag = None
    if airflow := graph.workflow.airflow_rules:
        last, room = read_last_run(db, name), count_room(db, name)
        dag = DagScheduleView(airflow=airflow, last=last, room=room)
    return ScheduleView(
        workflow=name, version=version, schedule=schedule,
        params=graph.workflow.params, paused=bool(paused), paused_by=paused_by,
        workflow_paused=bool(workflow_paused), next_tick=next_tick, since=since,
        last=newest[0] if newest else None, deadline=graph.workflow.deadline, revision=revision,
        dag=dag, kept=_count_kept(db, name, schedule),
        dates=dates if dates.is_dated else None,
        paused_until=read_pause_end(db, "schedule", name) if paused else None,
        workflow_paused_until=(
            read_pause_end(db, "workflow", workflow_of(name)) if workflow_paused else None
        ),
    )  # fmt: skip


def _tick(row: tuple[Any, ...]) -> TickView:
    return TickView(
        tick=row[0], last=row[1], count=row[2], outcome=row[3], run=row[4], reason=row[5],
        at=row[6], event=row[7] if len(row) > 7 else None, topic=row[8] if len(row) > 8 else "",
    )  # fmt: skip
