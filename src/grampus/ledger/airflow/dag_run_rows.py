"""Records Airflow's names of a run."""

from __future__ import annotations

from grampus.storage.sqlite import Database


def add_dag_run(
    db: Database,
    run: str,
    workflow: str,
    run_id: str,
    date: int | None,
    tick: int | None,
    resets: str,
) -> None:
    db.execute(
        "INSERT INTO airflow_run VALUES (?, ?, ?, ?, ?, ?)",
        (run, workflow, run_id, date, tick, resets),
    )
