"""Decides what becomes of the rows that a task has written to its throwaway database."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

#: Tables in which Airflow only keeps records for its own pages and processes.
BOOKKEEPING = frozenset({
    "log", "log_template", "task_fail", "task_instance_history", "task_map", "task_reschedule",
    "trigger", "rendered_task_instance_fields", "dataset", "dataset_alias", "dataset_event",
    "dataset_alias_dataset", "dataset_alias_dataset_event", "dataset_dag_run_queue",
})  # fmt: skip
#: Losing a write to these tables changes nothing that a DAG does.
_HARMLESS = ("dag_run_note", "task_instance_note", "sla_miss", "import_error", "job", "session")
XCOMS_STAY = "the XComs that it deleted from Airflow's table xcom stay until their runs are deleted"
_ADVICE = {
    "task_instance": "To run tasks again, use `grampus run retry`",
    "dag_run": "Use `grampus run cancel` or `grampus run retry`",
    "xcom": "Push the value from the task that it belongs to",
    "connection": "Use `grampus variable put NAME --connection`",
    "slot_pool": "Use `grampus pool set`",
    "dag": "Use `grampus workflow pause` or `grampus workflow resume`",
}


class Change(NamedTuple):
    """A row that was written. The columns that its table lacks are None."""

    table: str
    #: INSERT, UPDATE or DELETE.
    verb: str
    dag_id: str | None
    run_id: str | None
    task_id: str | None
    map_index: int | None
    key: str | None
    old_state: str | None
    state: str | None


class Owner(NamedTuple):
    """The task instance that the attempt runs. The task is "" for the DAG's callbacks."""

    dag_id: str
    run_id: str
    task_id: str
    map_index: int


@dataclass
class Plan:
    #: The keys of the variables to store or delete.
    variables: list[str] = field(default_factory=list)
    #: DAG ids and run ids.
    new_runs: list[tuple[str, str]] = field(default_factory=list)
    cleared_runs: list[tuple[str, str]] = field(default_factory=list)
    #: The ids of tasks in the owner's run.
    skips: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    #: Why the task has to fail, or "".
    refusal: str = ""


def plan_of(changes: Iterable[Change], owner: Owner) -> Plan:
    """Takes the changes of one transaction, in their order."""
    plan, others = Plan(), []
    for change in changes:
        run = change.dag_id or "", change.run_id or ""
        if change.table == "variable":
            plan.variables.append(change.key or "")
        elif change.table == "dag_run" and change.verb == "INSERT":
            plan.new_runs.append(run)
        elif _is_cleared(change) and run != owner[:2]:
            plan.cleared_runs.append(run)
        else:
            others.append(change)
    for change in others:
        if (change.dag_id, change.run_id) not in (*plan.new_runs, *plan.cleared_runs):
            _judge(change, owner, plan)
    plan.variables = list(dict.fromkeys(plan.variables))
    plan.warnings = list(dict.fromkeys(plan.warnings))
    return plan


def _is_cleared(change: Change) -> bool:
    has_ended = change.old_state in ("success", "failed")
    return change.table == "dag_run" and has_ended and change.state in ("queued", "running")


def _judge(change: Change, owner: Owner, plan: Plan) -> None:
    table, in_own_run = change.table, (change.dag_id, change.run_id) == owner[:2]
    is_own = in_own_run and (change.task_id, change.map_index) == owner[2:]
    if is_own and table in ("xcom", "task_instance"):
        return  # They are read when the task has ended.
    if table == "task_instance" and in_own_run and change.verb == "UPDATE":
        if change.state == "skipped" and change.old_state in (None, "skipped"):
            plan.skips.append(change.task_id or "")
            return
    if table == "xcom" and change.verb == "DELETE":
        plan.warnings.append(XCOMS_STAY)
    elif table in _HARMLESS or (
        table in ("dag_run", "task_instance") and change.verb == "UPDATE" and _keeps_state(change)
    ):
        plan.warnings.append(f"its change to Airflow's table {table} isn't kept")
    else:
        subject = change.task_id or change.run_id or change.dag_id or change.key
        text = f"Grampus can't keep this {change.verb} in Airflow's table {table}"
        advice = f". {_ADVICE[table]}" if table in _ADVICE else ""
        plan.refusal = plan.refusal or (f"{text}, for {subject}" if subject else text) + advice


def _keeps_state(change: Change) -> bool:
    return change.old_state == change.state
