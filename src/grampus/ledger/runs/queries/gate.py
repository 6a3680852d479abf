"""Reads the values that determine whether the queued runs of a workflow can start; see
`runs.gate`."""

from __future__ import annotations

from grampus.domain.run import RunState
from grampus.ledger.runs.former_names import names_with_runs, with_workflow
from grampus.ledger.runs.gate import ALONE_IN_SCHEDULE, Gate, run_limit
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.waiting_runs import IS_WAITING
from grampus.storage.sqlite import Database

#: SQL condition for runs of backfills, and for those that tasks of such runs have started.
_BACKFILLED = (
    "EXISTS (WITH RECURSIVE up (id) AS (SELECT run.id UNION ALL SELECT o.owner FROM up"
    " JOIN origin o ON o.run = up.id WHERE o.owner != '')"
    " SELECT 1 FROM up JOIN backfill b ON b.id = up.id)"
)
NOT_BACKFILLED = f"NOT {_BACKFILLED}"
#: SQL condition for runs of one of several schedules, with its full name as parameter.
OF_SCHEDULE = "EXISTS (SELECT 1 FROM origin o WHERE o.run = run.id AND o.schedule = ?)"
#: SQL condition for the runs that count as active.
HAS_PLACE = f"state IN ('RUNNING', 'PAUSED', 'CANCELLING') AND NOT {IS_WAITING}"


def read_gate(db: Database, graphs: GraphCache, workflow: str, schedule: str = "") -> Gate:
    """Reads the gate of a workflow that has a row: published, deleted, or with trials only. With
    `schedule`, reads the gate for runs that start only when no other run of that schedule is
    active."""
    version, paused = db.one("SELECT version, paused FROM workflow WHERE name = ?", (workflow,))
    newest = graphs.get(db, workflow, version)
    limit = None if newest is None else run_limit(newest)
    active = active_runs(db, workflow)
    oldest = find_active(db, workflow, schedule, 1, alone=True) if active else []
    return Gate(workflow, bool(paused), limit, active, oldest[0][0] if oldest else "")


def schedule_of_alone(db: Database, run: str, alone: int) -> str:
    """Returns the schedule of which no other run may be active when this run starts, or "" if that
    holds for the whole workflow. `alone` is the column of the run."""
    if alone != ALONE_IN_SCHEDULE:
        return ""
    schedule: str = db.value("SELECT schedule FROM origin WHERE run = ?", (run,))
    return schedule


def find_active(
    db: Database, workflow: str, schedule: str, limit: int, *, alone: bool
) -> list[tuple[str, RunState]]:
    """Returns id and state of active runs of a workflow, or of one of its schedules, the oldest
    first. With `alone`, excludes runs that do not delay a run that starts alone."""
    conditions = [HAS_PLACE]
    if alone:
        conditions.append(NOT_BACKFILLED)
    if schedule:
        conditions.append(OF_SCHEDULE)
    rows = []
    for name in names_with_runs(db, workflow):
        values = [with_workflow(schedule, name)] if schedule else []
        rows += db.query(
            f"SELECT id, state FROM run WHERE workflow = ? AND {' AND '.join(conditions)}"
            " ORDER BY seq LIMIT ?",
            (name, *values, limit),
        )
    return [(run, RunState(state)) for run, state in rows[:limit]]


def active_runs(db: Database, workflow: str) -> int:
    """Returns how many runs of the workflow have started and are not finished, without those that
    only wait for dates."""
    sql = f"SELECT count(*) FROM run WHERE workflow = ? AND {HAS_PLACE}"
    return sum(db.value(sql, (name,)) for name in names_with_runs(db, workflow))


def count_backfill_runs(db: Database, workflow: str) -> int:
    """Returns how many of the active runs of the workflow belong to backfills."""
    if db.one("SELECT 1 FROM backfill WHERE open > 0 LIMIT 1") is None:
        return 0
    count: int = db.value(
        f"SELECT count(*) FROM run WHERE workflow = ? AND {HAS_PLACE} AND {_BACKFILLED}",
        (workflow,),
    )
    return count
