"""Pauses a DAG that has reached Airflow's `max_consecutive_failed_dag_runs`."""

from __future__ import annotations

from grampus.ledger.runs.apply.overlap import PUBLISHED
from grampus.ledger.runs.apply.rows.run_rows import RunRow
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import WorkflowPaused

#: A rerun replaces its run, and Airflow creates no run for a tick that has to wait.
_LATEST = (
    f"SELECT id, state, max(seq) FROM run WHERE workflow = ? AND {PUBLISHED}"
    " AND (started IS NOT NULL OR NOT EXISTS (SELECT 1 FROM run_tick t WHERE t.run = run.id))"
    " GROUP BY tick ORDER BY tick DESC LIMIT ?"
)


def pause_if_failing(tx: RunTransaction, at: int, row: RunRow) -> None:
    """Takes a run that is about to fail because of its tasks. As in Airflow, runs that timed out or
    were stopped by hand count as failed, but don't cause a check themselves."""
    db, name = tx.db, row.workflow
    limit = tx.graph(name, row.version).workflow.max_failed_runs
    if not limit or not db.one(f"SELECT 1 FROM run WHERE id = ? AND {PUBLISHED}", (row.id,)):
        return
    if not db.one("SELECT 1 FROM workflow WHERE name = ? AND NOT paused AND NOT deleted", (name,)):
        return
    latest = db.query(_LATEST, (name, limit))
    if sum(id == row.id or state in ("FAILED", "CANCELLED") for id, state, _ in latest) < limit:
        return
    db.execute("UPDATE workflow SET paused = 1 WHERE name = ?", (name,))
    tx.emit(WorkflowPaused, at=at, workflow=name, paused=True)
    text = f"this failure has paused {name}, because max_consecutive_failed_dag_runs is {limit}"
    add_warning(tx, row.id, f"{text}. To continue: grampus workflow resume {name}")
