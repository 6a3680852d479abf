"""What `map` takes in Python, and `zip` in templates."""

from __future__ import annotations

from pathlib import Path

import pytest

from grampus import shell, task, workflow
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import evaluate, render
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.tasks.failure import TaskFailure


@task
def same(value):
    return value


def traced(body):
    @workflow
    def flow(tables: list[str] = ["a", "b"]):  # noqa: B006
        body(tables)

    return flow


@pytest.mark.parametrize(
    ("items", "expected"),
    [
        (lambda tables: zip(tables, "xy", strict=False), [("a", "x"), ("b", "y")]),
        (lambda tables: zip(same([1, 2]), tables, strict=True), [(1, "a"), (2, "b")]),
        (lambda _: zip([1], range(1), strict=False), [[1, 0]]),
        (lambda _: {"a": 1}.items(), [("a", 1)]),
        (lambda _: set("cab"), ["a", "b", "c"]),
        (lambda _: (n * 2 for n in range(2)), [0, 2]),
    ],
)
def test_collections_and_zip(items, expected):
    flow = traced(lambda tables: same.options(name="each").map(items(tables)))
    assert flow.local().outputs["each"] == expected


def test_paths_become_text_for_templates():
    (each,) = traced(lambda _: shell("ls {{ item }}", map=[Path("/in")])).trace().workflow.tasks
    assert each.map == ["/in"]


def test_lists_of_different_lengths_are_never_cut():
    message = "needs lists of the same length, and these have 2 and 1 elements"
    (problem,) = traced(lambda _: same.map(zip([1, 2], [3], strict=False))).trace().problems
    assert message in problem.message
    with pytest.raises(TaskFailure, match="shorter"):
        traced(lambda tables: same.map(zip(tables, [3], strict=False))).local()
    with pytest.raises(ValueError, match="shorter"):
        same.map(zip([1, 2], [3], strict=False))


def test_zip_in_templates():
    scope = {"params": {"a": [1, 2], "b": ["x", "y"], "text": "xy"}}
    loop = "{% for n, s in zip(params.a, params.b | reverse) %}{{ n }}{{ s }} {% endfor %}"
    assert render(loop, scope, quote=True) == "1y 2x "
    with pytest.raises(TemplateError, match="takes lists, and argument 2 is a text"):
        evaluate("{{ zip(params.a, params.text) }}", scope)


def test_zip_waits_for_workers_that_know_it():
    found = traced(lambda _: shell("echo {{ zip(params.tables, [1, 2]) }}")).trace().workflow
    assert needed_for_task(found.tasks[0]) == 8
