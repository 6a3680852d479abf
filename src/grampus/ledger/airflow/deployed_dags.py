"""Describes deployed DAGs to sensors, and to the tasks that look in Airflow 2's database."""

from __future__ import annotations

from grampus.domain.access.visible import Visible
from grampus.domain.airflow.dates import timetable_in
from grampus.domain.airflow.facts import Timetable, group_ids_of
from grampus.domain.airflow.requests import DagStatus, DagTask, FindDags
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import WorkflowView

_PAGE = 500


def find_dags(queries: RunQueries, asked: FindDags, visible: Visible) -> list[DagStatus]:
    if asked.workflow is not None:
        view = queries.workflow(asked.workflow) if visible.has(asked.workflow) else None
        return [_status(queries, view, _tasks_of(view))] if view and _is_dag(view) else []
    found, after = [], ""
    while views := queries.workflows(_PAGE, after, visible):
        found += [_status(queries, view, ()) for view in views if _is_dag(view)]
        after = views[-1].name
    return found


def _is_dag(view: WorkflowView) -> bool:
    step = view.definition.tasks[0].airflow if view.definition.tasks else None
    return step is not None and bool(step.dag) and not view.trial


def _status(queries: RunQueries, view: WorkflowView, tasks: tuple[DagTask, ...]) -> DagStatus:
    workflow, step = view.definition, view.definition.tasks[0].airflow
    assert step is not None
    sql = "SELECT paused FROM schedule WHERE workflow = ?"
    is_paused = bool(view.paused or queries.database.value(sql, (view.name,)))
    plan = workflow.schedule
    return DagStatus(
        step.dag, view.name, is_paused, workflow.description, workflow.owners, tasks,
        None if plan is None else plan.cron or plan.every, _timetable_of(view),
    )  # fmt: skip


def _timetable_of(view: WorkflowView) -> Timetable | None:
    try:
        return timetable_in({param.name: param.default for param in view.definition.params})
    except ValueError:
        return None


def _tasks_of(view: WorkflowView) -> tuple[DagTask, ...]:
    tasks = view.definition.tasks
    steps = {task.name: task.airflow for task in tasks if task.airflow and task.airflow.task}
    return tuple(
        DagTask(step.task, tuple(steps[name].task for name in task.after), group_ids_of(step))
        for task in tasks
        if (step := steps.get(task.name))
    )
