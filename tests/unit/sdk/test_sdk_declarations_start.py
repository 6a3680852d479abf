"""Workflow functions that start other workflows, and what they return."""

from __future__ import annotations

import datetime
from dataclasses import dataclass
from datetime import date
from pathlib import Path
from typing import Any

import pydantic
import pytest

from grampus import InvalidInput, shell, start, task, workflow
from grampus.domain.workflow import StartWorkflow
from grampus.errors import UsageError
from grampus.sdk.loading.definition import load_one
from grampus.sdk.loading.load import load, load_workflow
from grampus.sdk.loading.yaml.dump import dump
from grampus.sdk.loading.yaml.file import read_yaml


@task
def load_rows(day: datetime.date) -> int:
    if day.year == 1999:
        raise LookupError("no rows")
    return day.day


@task
def mail(rows: int) -> str:
    return f"{rows} rows"


@workflow
def clean(day: datetime.date, region: str = "north") -> Any:
    """Cleans a day."""
    return load_rows(day)


@workflow
def report(day: datetime.date = datetime.date(2026, 11, 21)) -> None:
    rows = clean.options(timeout="2h")(day=day)
    mail(rows)
    mail(start("clean", day="{{ params.day }}"))


def test_a_call_of_a_workflow_is_a_task() -> None:
    traced = report.trace()
    assert traced.problems == ()
    first, _, second, last = traced.workflow.tasks
    assert first.action == StartWorkflow("clean", {"day": "{{ params.day }}"}, call=True)
    assert (first.timeout, first.description) == (7_200_000, "Cleans a day.")
    assert (second.name, second.action) == ("clean_2", StartWorkflow("clean", first.action.params))
    assert last.after == ("clean_2",)
    assert clean.trace().workflow.returns == "load_rows"


def test_it_runs_without_a_server() -> None:
    assert report.local().outputs == {
        "clean": 21, "clean_2": 21, "mail": "21 rows", "mail_2": "21 rows",
    }  # fmt: skip
    with pytest.raises(LookupError, match="no rows"):
        report.local(day=datetime.date(1999, 1, 1))


def test_a_workflow_that_is_not_there_cannot_run_here() -> None:
    @workflow
    def lonely() -> None:
        start("elsewhere")

    with pytest.raises(UsageError, match="no workflow function elsewhere beside this one"):
        lonely.local()


def test_arguments_are_checked_where_they_are_written() -> None:
    @workflow
    def wrong() -> None:
        clean()
        clean(dya=1, day="x")

    texts = [str(problem) for problem in wrong.trace().problems]
    assert any("clean(): missing a required argument: 'day'" in text for text in texts)
    assert any("unexpected keyword argument 'dya'" in text for text in texts)


def test_what_is_not_kept_gives_a_warning() -> None:
    @workflow
    def odd() -> Any:
        return [shell("true"), (each for each in "ab")]

    traced = odd.trace()
    assert "what this function returns can't be kept" in str(traced.problems[0])


FILE = """
workflow: report
returns: clean
params: {day: {type: date}}
defaults: {retry: 3, timeout: 1m, group: big}
requires: [duckdb==1.4]
tasks:
  clean: {workflow: {name: clean, params: {day: "{{ params.day }}"}}, timeout: 2h}
  plain: {workflow: clean}
"""


def test_yaml_has_the_same() -> None:
    (declared,), problems = read_yaml(FILE, "report.yaml")
    assert problems == []
    first, plain = declared.workflow.tasks
    assert first.action == StartWorkflow("clean", {"day": "{{ params.day }}"})
    assert (first.timeout, first.retry.max, first.group, first.requires) == (
        7_200_000, 0, "default", (),
    )  # fmt: skip
    assert plain.action == StartWorkflow("clean")
    (again,), _ = read_yaml(dump(declared.workflow), "again.yaml")
    assert again.workflow == declared.workflow


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (
            "{workflow: clean, retry: 2}",
            "a task that starts a workflow takes no retry: the tasks of clean have their own",
        ),
        ("{workflow: clean, slots: 2}", "is for tasks that run on a worker"),
        ("{workflow: report}", "a workflow cannot start itself"),
        ("{workflow: {params: {}}}", "`name` is missing"),
        ("{workflow: cle-an}", "not the name of a workflow"),
        ('{workflow: {name: clean, params: {a: "{{ secrets.x }}"}}}', "cannot be used here"),
        ('{workflow: {name: clean, params: {a: "{{ tasks.b.output }}"}}}', "unknown task `b`"),
    ],
)
def test_wrong_tasks_are_refused(text: str, problem: str, tmp_path: Path) -> None:
    file = tmp_path / "report.yaml"
    file.write_text(f"workflow: report\ntasks:\n  a: {text}\n")
    with pytest.raises(InvalidInput, match=problem):
        load(file)


@pytest.mark.parametrize("pool", ["a", "[a, b]"])
def test_a_pool_is_refused_once(pool: str, tmp_path: Path) -> None:
    file = tmp_path / "report.yaml"
    file.write_text(f"workflow: report\ntasks:\n  a: {{workflow: clean, pool: {pool}}}\n")
    with pytest.raises(InvalidInput) as caught:
        load(file)
    assert [problem.field for problem in caught.value.problems] == ["tasks.a.pool"]


def test_an_unknown_task_cannot_be_returned(tmp_path: Path) -> None:
    file = tmp_path / "report.yaml"
    file.write_text("workflow: report\nreturns: b\ntasks:\n  a: {shell: 'true'}\n")
    with pytest.raises(InvalidInput, match="unknown task `b`"):
        load(file)


PROGRAM = """
from grampus import shell, start, workflow

@workflow
def top():
    middle()
    start("below")

@workflow
def middle():
    below.options(name="again")()

@workflow
def below():
    shell("true")
"""


def test_workflows_of_one_file_are_applied_in_order(tmp_path: Path) -> None:
    (tmp_path / "flows.py").write_text(PROGRAM)
    loaded = load(tmp_path / "flows.py")
    assert [each.workflow.name for each in loaded] == ["below", "middle", "top"]
    assert [each.workflow.name for each in loaded[-1].started()] == ["below", "middle"]
    assert load_one(tmp_path / "flows.py").workflow.name == "top"


def test_a_function_brings_the_workflows_that_it_starts() -> None:
    (started,) = load_workflow(report).started()
    assert started.workflow.name == "clean"


def test_workflows_that_start_each_other_are_refused(tmp_path: Path) -> None:
    program = PROGRAM.replace('shell("true")', "top()")
    (tmp_path / "flows.py").write_text(program)
    with pytest.raises(InvalidInput, match="cannot start itself: top → middle → below → top"):
        load(tmp_path / "flows.py")


@workflow
def hen() -> None:
    egg()


@workflow
def egg() -> None:
    hen()


def test_functions_that_start_each_other_are_refused() -> None:
    with pytest.raises(InvalidInput, match="cannot start itself: hen → egg → hen"):
        load_workflow(hen)


@workflow
def all_days(days: list[datetime.date]) -> Any:
    return clean.options(max_parallel=4).map(days, region="south")


def test_a_workflow_runs_for_each_element_of_a_list() -> None:
    traced = all_days.trace()
    assert traced.problems == ()
    each = traced.workflow.tasks[-1]
    assert each.action == StartWorkflow(
        "clean", {"day": "{{ item }}", "region": "south"}, call=True
    )
    assert each.max_parallel == 4
    assert all_days.local(days=["2026-11-21", "2026-11-22"]).outputs["clean"] == [21, 22]


@task
def same(value: Any) -> Any:
    return value


def test_a_skipped_task_is_none_in_a_returned_collection() -> None:
    @workflow
    def branches(go: bool = True) -> Any:
        taken, other = same.options(when=go)({"a": 1}), same.options(when=~go)({"a": 2})
        return taken["a"], {"part": other["a"], "later": same(other)}, go

    assert branches.local().outputs["result"] == (1, {"part": None, "later": None}, True)


def test_a_workflow_returns_more_results_than_one_task_can_name() -> None:
    @workflow
    def wide() -> Any:
        results = [same.options(name=f"{'x' * 50}{number}")(number) for number in range(301)]
        return results, {"by number": dict(enumerate(results))}

    run, numbers = wide.local(), list(range(301))
    assert run.warnings == []
    assert repr(run.outputs["result"]) == repr((numbers, {"by number": dict(enumerate(numbers))}))


def test_a_workflow_that_returns_too_much_is_refused() -> None:
    @workflow
    def wide() -> Any:
        return [shell("true"), "x" * 40_000]

    assert "too many parts" in wide.trace().problems[0].message


@dataclass
class Job:
    size: int

    def __post_init__(self) -> None:
        self.steps: list[str] = []


class Overrides(pydantic.BaseModel):
    tags: list[str] = pydantic.Field(default_factory=list)


@workflow
def takes_models(labeled: Job, changed: Job, overrides: Overrides) -> Any:
    return same([labeled, changed, overrides])


def call_with_models() -> Any:
    labeled, changed = Job(1), Job(2)
    vars(labeled)["label"] = date(2024, 1, 2)
    changed.steps.append("clean")
    return takes_models(labeled, changed, Overrides())


@workflow
def models_from_graph() -> Any:
    return call_with_models()


@workflow(dynamic=True)
def models_from_function() -> Any:
    return call_with_models()


@pytest.mark.parametrize("flow", [models_from_graph, models_from_function])
def test_a_model_keeps_what_its_fields_do_not_show(flow: Any) -> None:
    labeled, changed, overrides = flow.local().outputs[flow.trace().workflow.returns]
    assert (changed.steps, overrides.model_dump(exclude_unset=True)) == (["clean"], {})
    assert labeled.label == date(2024, 1, 2)


def test_the_copy_of_a_result_expires_with_it() -> None:
    @workflow
    def copies() -> Any:
        found = same.options(keep="1s")({"day": "2026-01-01"})
        clean(found["day"])
        return [found]

    kept = {each.name: each.keep for each in copies.trace().workflow.tasks}
    assert kept == {"same": 1000, "clean_day": 1000, "clean": None, "result": 1000}


@dataclass
class Shape:
    size: int = 1


class Square(Shape):
    pass


def test_a_type_test_never_gives_the_answer_for_another_value() -> None:
    @workflow
    def annotated(shape: Shape, limit: object) -> Any:
        return isinstance(shape, Square), limit is None

    @workflow
    def guessed(limit=1) -> Any:
        return limit is None

    @workflow
    def outer() -> Any:
        return annotated(Square(), None), guessed(2)

    @workflow
    def wrong() -> Any:
        return guessed(None)

    assert outer.local().outputs["result"] == ((True, True), False)
    with pytest.raises(ValueError, match="`limit: object`"):
        wrong.local()
