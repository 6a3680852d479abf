"""Decides which differences of a DAG only get a note, and which aren't differences at all."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import combinations

from grampus.domain.airflow.facts import DagFacts, Finding, TaskFacts
from grampus.domain.airflow.tables import MINOR, judge

ALWAYS_MINOR = {
    "resources": "the argument resources has no effect",
    "a custom weight_rule": "a custom weight_rule has no effect on the order of tasks",
    "the clearing by ExternalTaskMarker": "ExternalTaskMarker clears nothing. To rerun other DAGs"
    " too, use `grampus run retry --dependents`",
}


def judge_dag(dag: DagFacts, airflow: int) -> Iterator[Finding]:
    has_sla = _checks_slas(dag, airflow) and any("sla" in task.uses for task in dag.tasks)
    is_same = {
        "sla_miss_callback": not has_sla,
        "max_consecutive_failed_dag_runs": dag.max_failed_runs > 0,
    }
    return judge((name for name in dag.uses if not is_same.get(name)), dag.line)


def judge_task(task: TaskFacts, dag: DagFacts, airflow: int) -> Iterator[Finding]:
    minor = dict(ALWAYS_MINOR)
    if not task.may_mail:
        minor["sla"] = "missed SLAs aren't recorded"
    if task.has_begun and not (dag.catchup and dag.timetable):
        minor["a task's own start_date"] = (
            "if you start a run for a date before a task's own start_date, that task runs too"
        )
    for name in task.uses:
        if name == "sla" and not _checks_slas(dag, airflow):
            continue
        if name in minor:
            yield Finding(minor[name], task.line, task.id, MINOR)
        else:
            yield from judge([name], task.line, task.id)


def _checks_slas(dag: DagFacts, airflow: int) -> bool:
    return airflow == 2 and (dag.timetable is not None or dag.is_rescheduled)


def judge_late_start(task: TaskFacts, dag: DagFacts) -> Iterator[Finding]:
    """Waiting for all upstream tasks is only harmless if none is left to run once the rule is met.
    Otherwise, a task that hangs would hold back an alert, and a join would see other results."""
    tasks = {each.id: each for each in dag.tasks}
    above = [_ancestors(id, tasks) for id in task.upstream]
    # A task that precedes all of them holds back Airflow too.
    racing = set(task.upstream).union(*above) - above[0].intersection(*above)
    may_never_start = dag.timeout or any(_waits(tasks[id]) for id in racing)
    if task.rule == "always" or may_never_start or _may_overtake(task, racing, tasks):
        yield from judge([task.rule], task.line, task.id)
    else:
        text = f"tasks with the trigger_rule {task.rule} start once all upstream tasks have ended"
        yield Finding(text, task.line, task.id, MINOR)


def _may_overtake(task: TaskFacts, racing: set[str], tasks: Mapping[str, TaskFacts]) -> bool:
    """Returns True if Airflow may start the task while one of `racing` still has work to do."""
    if any(tasks[id].expand or tasks[id].rule != "all_success" for id in racing):
        return True
    lineage = {id: {id, *_ancestors(id, tasks)} for id in racing}
    branches = [id for id in tasks if "branch" in tasks[id].operator.lower()]
    if task.rule == "one_failed":
        branches = []  # A branch may choose several paths, and an alert mustn't depend on that.
    choices = [{id for id in tasks if branch in tasks[id].upstream} for branch in branches]
    for first, second in combinations(sorted(racing, key=lambda id: len(lineage[id])), 2):
        if first in lineage[second]:
            # A failure ends the rest of a chain at once.
            if task.rule != "one_failed" and first in task.upstream:
                return True
        else:
            paths = ((each & lineage[first], each & lineage[second]) for each in choices)
            if not any(one and other and one.isdisjoint(other) for one, other in paths):
                return True
    return False


def _ancestors(id: str, tasks: Mapping[str, TaskFacts]) -> set[str]:
    found, todo = set[str](), [id]
    while todo:
        new = set(tasks[todo.pop()].upstream) - found
        found |= new
        todo += new
    return found


def _waits(task: TaskFacts) -> bool:
    return task.pokes or task.polls or task.waits_for_dag or "deferrable" in task.uses
