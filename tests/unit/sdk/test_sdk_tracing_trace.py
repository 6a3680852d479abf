"""Tests tracing: calls become nodes with names, options and params."""

from __future__ import annotations

import datetime
import pickle
from typing import Any

import pytest

import grampus
from grampus import cron, every, http, shell, sleep, sql, workflow
from grampus.domain.graph import references_of
from grampus.domain.workflow import Http, Param, Python, Schedule, Shell, Sleep, Sql
from grampus.domain.workflow import Retry as ModelRetry
from grampus.errors import UsageError
from tests.support.samples import traced_tasks
from tests.support.samples.traced_tasks import load, total, traced


def test_calls_become_nodes_with_names_and_upstream() -> None:
    def flow(source: str = "x") -> None:
        total([load(source, n) for n in range(3)])

    found = traced(flow)
    assert [node.name for node in found.tasks] == ["load", "load_2", "load_3", "total"]
    assert found.params == (Param("source", "str", "x"),)
    first, last = found.tasks[0], found.tasks[-1]
    module = traced_tasks.__name__
    assert first.action == Python(f"{module}:load", {"source": "{{ params.source }}", "n": 0})
    assert first.description == "Loads."
    assert last.after == ("load", "load_2", "load_3")
    assert last.retry == ModelRetry(2, 10_000, on_exception=("ValueError", "Timeout"))
    assert last.timeout == 600_000


def test_fields_of_references_and_deep_values_pass() -> None:
    def flow(conf: dict[str, Any]) -> None:
        out: Any = load("a")
        load("b", more={"deep": (out.rows[0]["a b"], [conf['é"']])}, items=out.items)

    found = traced(flow).tasks[1]
    assert isinstance(found.action, Python)
    assert (found.action.args["source"], found.action.computed) == ("b", ("items", "more"))
    assert (found.after, references_of(found).params) == (("load",), ("conf",))


def test_a_literal_that_looks_like_a_template_stays_a_literal() -> None:
    def flow() -> None:
        load("{{ params.x }}")

    action = traced(flow).tasks[0].action
    assert isinstance(action, Python)
    assert action.args == {"source": "{% raw %}{{ params.x }}{% endraw %}"}


def test_options_of_a_call_add_to_those_of_the_task() -> None:
    def flow() -> None:
        first = load("a")
        total.options(name="sum", after=[first], retry=5, lease="keep", env={"A": "1"})([])
        total.options(after="load", group="gpu", slots=2, priority=-1, grace=3, cwd="x")([])

    second, third = traced(flow).tasks[1:]
    assert (second.name, second.after, second.retry) == ("sum", ("load",), ModelRetry(5))
    assert (second.lease, second.env, second.timeout) == (-1, {"A": "1"}, 600_000)
    assert (third.name, third.after, third.group, third.slots) == ("total", ("load",), "gpu", 2)
    assert (third.priority, third.grace, third.cwd) == (-1, 3000, "x")


def test_the_other_kinds_take_templates_and_references() -> None:
    def flow(day: datetime.date = datetime.date(2026, 1, 2)) -> None:
        a = shell("echo {{ params.day }}", name="a", timeout=5, env={"DAY": day})
        b = http("http://x/{{ params.day }}", method="post", json={"day": day, "a": a.rows})
        c = sql("sqlite://", "select :day", params={"day": day}, after=b)
        sleep("1m30s", after=[c, "a"])

    found = traced(flow)
    assert found.params == (Param("day", "date", "2026-01-02"),)
    assert found.tasks[0].action == Shell("echo {{ params.day }}")
    assert found.tasks[0].env == {"DAY": "{{ params.day }}"}
    assert found.tasks[1].action == Http(
        "http://x/{{ params.day }}",
        "POST",
        json={"day": "{{ params.day }}", "a": "{{ tasks.a.output.rows }}"},
    )
    assert found.tasks[2].action == Sql(
        "sqlite://", "select :day", params={"day": "{{ params.day }}"}
    )
    assert found.tasks[3].action == Sleep(90_000)
    assert [node.after for node in found.tasks] == [(), ("a",), ("http",), ("a", "sql")]


def test_params_have_the_types_of_their_annotations() -> None:
    def flow(
        a: str,
        b: int,
        c: float = 1,
        d: bool = True,
        e: list[str] = ["x"],  # noqa: B006
        f: dict[str, int] | None = None,
        g: Any = 3,
        h=2.5,  # type: ignore[no-untyped-def]
        i=None,  # type: ignore[no-untyped-def]
    ) -> None:
        sleep(1)

    kinds = [(param.type, param.required) for param in traced(flow).params]
    assert kinds == [
        ("str", True),
        ("int", True),
        *((kind, False) for kind in ("float", "bool", "list", "dict", "json", "float", "json")),
    ]


def test_a_schedule_and_the_options_of_a_workflow() -> None:
    def flow() -> None:
        """Nightly.

        And more."""
        sleep(1)

    schedule = cron("0 6 * * *", tz="Europe/Paris", missed="all", overlap="queue")
    found = traced(flow, name="n", schedule=schedule, on_failure="continue", max_active_runs=2)
    assert found.name == "n"
    assert found.description == "Nightly."
    assert found.schedule == Schedule("0 6 * * *", None, "Europe/Paris", "all", "queue")
    assert (found.on_failure, found.max_active_runs) == ("continue", 2)
    assert traced(flow, schedule=every("5m")).schedule == Schedule(every=300_000)


def test_outside_of_a_workflow_a_task_is_the_plain_function() -> None:
    assert load("a", n=2, x=1) == {"source": "a", "n": 2, "x": 1}
    assert load.__wrapped__("a") == {"source": "a", "n": 1}  # type: ignore[attr-defined]
    assert load.__name__ == "load"  # type: ignore[attr-defined]
    assert pickle.loads(pickle.dumps(load)) is load
    with pytest.raises(UsageError, match="inside a function with @workflow"):
        shell("true")


def test_a_workflow_is_not_called() -> None:
    flow = workflow(lambda_free)
    with pytest.raises(UsageError, match=r"lambda_free\.local\(\)"):
        flow()


def lambda_free() -> None:
    sleep(0)


def test_the_public_surface_can_be_counted() -> None:
    names = (
        "Cancelled Client Context Deadline Future GrampusError InvalidInput NotYet Notify Retry"
        " TaskFailed after approve at_publish"
        " context cron default either ended every failed fetch_folder files http log_metric"
        " log_metrics model_service models notebook now on_event score service shell should_stop"
        " sleep sql start state task template wait workflow"
    )
    assert sorted(grampus.__all__) == names.split()
    for name in grampus.__all__:
        assert getattr(grampus, name) is not None
    assert set(grampus.__all__) <= set(dir(grampus))
    with pytest.raises(AttributeError):
        grampus.nothing  # noqa: B018
