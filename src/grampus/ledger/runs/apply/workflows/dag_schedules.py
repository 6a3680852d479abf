"""Remembers the last run of a DAG's schedule, which outlives the run and the record of its tick."""

from __future__ import annotations

from grampus.domain.airflow.last_run import LastRun
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dag_rows import read_last_run


def store_last_run(tx: RunTransaction, workflow: str, last: LastRun) -> None:
    tx.db.execute("INSERT OR REPLACE INTO airflow_last_run VALUES (?, ?, ?)", (workflow, *last))


def forget_last_run(tx: RunTransaction, workflow: str) -> None:
    tx.db.execute("DELETE FROM airflow_last_run WHERE workflow = ?", (workflow,))


def carry_over_last_run(tx: RunTransaction, workflow: Workflow) -> LastRun | None:
    """Returns the run after which a new version continues. For a DAG that didn't follow Airflow's
    rules until now, that is the run of its newest tick."""
    name = workflow.name
    if not workflow.airflow_rules:
        forget_last_run(tx, name)
        return None
    if (last := read_last_run(tx.db, name)) is not None:
        return last
    row = tx.db.one(
        "SELECT t.tick, r.params FROM schedule s JOIN tick t ON t.workflow = s.workflow"
        " LEFT JOIN run r ON r.id = t.run WHERE s.workflow = ? ORDER BY t.tick DESC LIMIT 1",
        (name,),
    )
    if row is None or row[1] is None:
        return None
    store_last_run(tx, name, last := LastRun(*row))
    return last
