"""Which differences hold a DAG back, which get a note, and which DAGs they belong to."""

import ast

import pytest
from msgspec.structs import replace

from grampus.domain.airflow.facts import DagFacts, FileFacts, Settings, TaskFacts, Timetable
from grampus.domain.airflow.imported_dags import with_findings
from grampus.domain.airflow.tables import likely_failures
from grampus.domain.workflow import Length
from grampus.sdk.deploying.airflow.translation import Folder, translate
from tests.unit.tasks.test_airflow_translation import dag, verdicts

DAILY = {"timetable": Timetable("0 6 * * *")}
CALLBACK = {"uses": ("sla_miss_callback",)}
SLA, START = {"uses": ("sla",)}, {"uses": ("a task's own start_date",)}


def differences(tasks, library="2.10.5", **fields):
    file = FileFacts("d.py", (DagFacts("d", tuple(tasks), **fields),), library=library)
    (verdict,) = translate([file], Folder(Settings(int(library[0]))))
    found = {each.difference for each in verdict.findings}
    assert bool(verdict.workflow) == (found <= {"minor"})
    return " ".join(sorted(found))


@pytest.mark.parametrize(
    ("task", "fields", "expected"),
    [
        (SLA, DAILY | CALLBACK | {"library": "3.3.2"}, ""),
        (SLA, CALLBACK, ""),
        ({}, DAILY | CALLBACK, ""),
        (SLA, DAILY, "no_effect"),
        (SLA, {"is_rescheduled": True}, "no_effect other_schedule"),
        (SLA | {"may_mail": False}, DAILY, "minor"),
        (SLA | {"may_mail": False}, DAILY | CALLBACK, "minor no_effect"),
        (START, DAILY, "no_effect"),
        (START | {"has_begun": True}, DAILY, "minor"),
        (START | {"has_begun": True}, {"catchup": True}, "minor"),
        (START | {"has_begun": True}, DAILY | {"catchup": True}, "no_effect"),
    ],
)
def test_a_setting_holds_a_dag_back_only_if_something_is_lost(task, fields, expected):
    assert differences([TaskFacts("a", **task)], **fields) == expected


@pytest.mark.parametrize(
    "waits", [{"pokes": True}, {"polls": True}, {"waits_for_dag": True}, {"uses": ("deferrable",)}]
)
@pytest.mark.parametrize(
    ("sensor", "rule", "timeout", "expected"),
    [
        ("", "one_success", None, "minor"),
        ("first", "one_done", None, "minor"),
        ("left", "one_success", None, "late_start"),
        ("above", "one_success", None, "late_start"),
        ("", "one_done", 60_000, "late_start"),
        ("", "always", None, "late_start"),
    ],
)
def test_a_late_start_matters_if_it_may_never_come(waits, sensor, rule, timeout, expected):
    graph = {"first": (), "left": ("first",), "above": ("first",), "right": ("above",)}
    tasks = [TaskFacts(x, upstream=graph[x], **waits if x == sensor else {}) for x in graph]
    tasks[0] = replace(tasks[0], operator="@task.branch")
    join = TaskFacts("join", upstream=("left", "right"), rule=rule)
    assert differences([*tasks, join], timeout=timeout) == expected


def test_the_limit_of_failed_runs_counts_once_a_worker_reports_it():
    uses = ("max_consecutive_failed_dag_runs",)
    (verdict,) = verdicts(DagFacts("d", dag().tasks, uses=uses, max_failed_runs=1))
    assert (verdict.findings, verdict.workflow.max_failed_runs) == ([], 1)
    assert differences(dag().tasks, uses=uses) == "no_effect"


def test_dags_that_need_each_other_show_only_their_own_errors():
    found = verdicts(dag("a", other_dag="b", uses=("executor",)), dag("b", other_dag="a"))
    assert [[x.difference for x in y.findings] for y in found] == [["no_effect"], ["missing_dag"]]


def test_only_code_that_works_in_airflow_3_holds_a_dag_back():
    tree = ast.parse("provide_session\ntask_state_store\nf(include_prior_dates=True)")
    found = likely_failures(tree, "3.3.2")
    assert [x.difference for x in found] == ["minor", "may_fail", "minor"]


def test_a_finding_belongs_to_the_dag_around_it():
    tree = ast.parse("def shared(): DagModel\n@asset\ndef a(): DagModel\nwith b:\n  DagModel")
    dags = DagFacts("a", (), 2), DagFacts("b", (TaskFacts("t", 5),), 9)
    found = with_findings(dags, tree, likely_failures)
    assert [[x.line for x in each.findings] for each in found] == [[1, 3], [1, 5]]


def test_a_late_start_after_one_mapped_task():
    mapped = TaskFacts("a", expand=Length("number", number=2))
    assert differences([mapped, TaskFacts("b", upstream=("a",), rule="one_done")]) == "late_start"


@pytest.mark.parametrize(
    ("graph", "upstream", "harmless"),
    [
        ("a b", "ab", ""),
        ("a ba ca", "bc", ""),
        ("a ba cb", "abc", "failed"),
        ("a Da", "aD", ""),
        ("a b cab", "ac", ""),
        ("B aB bB cb", "ac", "success done"),
        ("B aB ba ca", "bc", ""),
        ("B aB b", "ab", ""),
        ("B aB", "Ba", "failed"),
        ("B aB bB Db", "aD", ""),
    ],
)
def test_a_late_start_matters_if_another_task_may_still_run(graph, upstream, harmless):
    """Each word is a task, followed by its upstream tasks."""
    kinds = {"B": {"operator": "BranchPythonOperator"}, "D": {"rule": "all_done"}}
    tasks = [TaskFacts(x, upstream=tuple(up), **kinds.get(x, {})) for x, *up in graph.split()]
    for rule in ("success", "failed", "done"):
        join = TaskFacts("join", upstream=tuple(upstream), rule=f"one_{rule}")
        assert differences([*tasks, join]) == ("minor" if rule in harmless else "late_start")
