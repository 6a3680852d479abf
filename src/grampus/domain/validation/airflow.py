"""Checks a workflow that was made from an Airflow DAG. The ledger relies on these rules."""

from __future__ import annotations

import re
from collections.abc import Iterator

from grampus.domain.airflow.dates import TIMETABLE, timetable_in
from grampus.domain.airflow.tasks import ACTION, parts_of
from grampus.domain.airflow.trigger_rules import RULES
from grampus.domain.definition.origin import SOURCE_NAME
from grampus.domain.task_options import is_set
from grampus.domain.workflow import Length, Task, Workflow
from grampus.errors import Problem

_UNSUPPORTED = (
    "either", "failed", "cleanup", "optional", "when", "max_failed", "nodes", "endpoint", "dynamic",
    "cache", "reuse", "batch", "engine",
)  # fmt: skip


def check_airflow(workflow: Workflow) -> Iterator[Problem]:
    is_misplaced = workflow.schedule and workflow.schedule.assets and not workflow.airflow_rules
    if is_misplaced or any(each.assets for each in (workflow.schedules or {}).values()):
        yield Problem("is for the schedule of an Airflow DAG", field="schedule.assets")
    if not 0 <= workflow.max_failed_runs <= (2**31 if workflow.airflow_rules else 0):
        yield Problem("is a number of runs of an Airflow DAG", field="max_failed_runs")
    if not any(task.airflow for task in workflow.tasks):
        if workflow.max_active_tasks is not None:
            yield Problem("is for Airflow DAGs. Use a `pool` instead", field="max_active_tasks")
        if workflow.airflow_rules:
            yield Problem("is for Airflow DAGs", field="airflow_rules")
        return
    if workflow.on_failure != "continue":
        yield Problem("must be `continue` in an Airflow DAG", field="on_failure")
    if workflow.airflow_rules:
        try:
            timetable_in({param.name: param.default for param in workflow.params})
        except ValueError as error:
            yield Problem(str(error), field=f"params.{TIMETABLE}")
    for text in _check_home(workflow):
        yield Problem(text, field=f"tasks.{workflow.tasks[0].name}.airflow.home")
    names = {task.name for task in workflow.tasks}
    lengths: dict[str, Length | None] = {}
    for task in workflow.tasks:
        for text in (*_check_task(task, names), *_check_group(task, lengths)):
            yield Problem(text, field=f"tasks.{task.name}.airflow")


def _check_home(workflow: Workflow) -> Iterator[str]:
    home, *others = (task.airflow.home for task in workflow.tasks if task.airflow)
    if any(each != home for each in others):
        yield "all tasks of a DAG need the same home"
    if home is None:
        return
    if home.project and not re.fullmatch(SOURCE_NAME, home.project):
        yield f"{home.project!r} isn't the name of a project"
    for path in (*home.paths, *(f"/{name}" for name in (*home.links, *home.folders))):
        top, *parts = path.split("/")
        if top or not parts or "\0" in path or not {"", ".", ".."}.isdisjoint(parts):
            yield f"{path!r} isn't a plain path"


def _check_group(task: Task, lengths: dict[str, Length | None]) -> Iterator[str]:
    """`lengths` collects the length of each mapped group."""
    if (step := task.airflow) is None or not step.mapped_group:
        return
    if step.expand is None or lengths.setdefault(step.mapped_group, step.expand) != step.expand:
        yield "all tasks of a mapped group need the same `expand`"
    if task.max_parallel is not None:
        yield "a task of a mapped group takes `max_per_run` instead of `max_parallel`"
    sources = {part.task for part in parts_of(step.expand) if part.op == "xcom"}
    if not sources.union(step.setups) <= set(task.after).union(*task.ended):
        yield "a task of a mapped group has to wait for its setups and for what it expands"


def _check_task(task: Task, names: set[str]) -> Iterator[str]:
    step = task.airflow
    if step is None or task.action != ACTION:
        yield "an Airflow DAG can only have Airflow tasks"
        return
    if step.rule not in RULES:
        yield f"there is no trigger rule {step.rule!r}"
    if task.map != (None if step.expand is None else []):
        yield "`expand` needs an empty `map`, and other tasks can't have one"
    for option in _UNSUPPORTED:
        if is_set(task, option):
            yield f"an Airflow task can't have `{option}`"
    if any(limit is not None and limit < 1 for limit in (step.max_per_dag, step.max_per_run)):
        yield "max_active_tis_per_dag and max_active_tis_per_dagrun must be at least 1"
    parts = list(parts_of(step.expand))
    if any(part.number < 0 or (part.op in ("min", "max") and not part.of) for part in parts):
        yield "`expand` has no valid length"
    for name in (*step.setups, *(part.task for part in parts if part.op == "xcom")):
        if name not in names:
            yield f"there is no task {name!r}"
