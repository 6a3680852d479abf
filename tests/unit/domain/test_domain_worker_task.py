"""What a worker gets of the definition of a task, and which workers can read it."""

from __future__ import annotations

import pytest

from grampus.domain.required_version import (
    NEW_FEATURES,
    newest_used,
)
from grampus.domain.secrets.secret_names import secret_names
from grampus.domain.strict_rules import with_strict_rules
from grampus.domain.worker_task import for_worker, needed_definitions
from grampus.domain.workflow import Http, Python, Shell, StartWorkflow, Task, Wait, Workflow
from grampus.ledger.runs.graph import Graph


def test_a_worker_of_any_release_runs_a_task_whose_rules_are_new() -> None:
    ruled = Task(
        "publish",
        Shell("publish"),
        after=("plan",),
        either=(("train", "reuse"),),
        optional=True,
        when="{{ params.live }}",
    )
    assert needed_definitions(ruled) == 0
    assert for_worker(ruled) == Task("publish", Shell("publish"), after=("plan", "reuse", "train"))


def test_a_task_needs_the_version_of_the_newest_thing_that_its_worker_reads() -> None:
    assert needed_definitions(Task("a", Shell("x"), requires=("duckdb",))) == 0
    assert needed_definitions(Task("a", Wait(file="/in/a.csv"))) == 5


def test_a_plain_task_reaches_its_worker_unchanged() -> None:
    plain = Task("a", Shell("x"), after=("b",), slots=2)
    assert for_worker(plain) == plain


def test_an_old_worker_gets_no_task_that_replaces_missing_outputs() -> None:
    replaced = Task("a", Shell("echo {{ tasks.b.output.rows | default(0) }}"), after=("b",))
    assert needed_definitions(replaced, may_miss=True) == 5
    assert needed_definitions(replaced) == 0
    plain = Task("a", Shell("echo {{ tasks.b.output }}"), after=("b",))
    assert needed_definitions(plain, may_miss=True) == 0
    ended = Task("a", Shell("echo {{ tasks.b.output }}"), ended=(("b",),))
    assert needed_definitions(ended, may_miss=True) == 5
    assert needed_definitions(Task("a", Shell("echo {{ tasks.b.state }}"), ended=(("b",),))) == 5


def test_whatever_a_task_can_have_since_workers_state_it_is_noticed() -> None:
    """The quick search finds each feature that the exact questions find."""
    new = [
        Task("a", Shell("x"), poll=1_000),
        Task("a", Wait(until="06:00")),
        Task("a", StartWorkflow("b")),
        Task("a", Shell("{{ params.d|shift('1d') }}")),
        Task("a", Http("http://a", json=[{"b": "{{ tick['start'] }}"}])),
        Task("a", Shell("x"), env={"É": 'é "{{ tick.end }}"'}),
        Task("a", Shell("{{ item }}"), map=[1]),
    ]
    for task in new:
        alone = Workflow("", (for_worker(task),))
        assert needed_definitions(task) == newest_used(NEW_FEATURES, alone) == 5


def test_missing_outputs_do_not_hide_a_newer_feature() -> None:
    wait = Wait(file="{{ tasks.b.output.path | default('/in') }}", strict=True)
    assert needed_definitions(Task("a", wait, after=("b",)), may_miss=True) == 8


def test_a_task_whose_cleanup_reads_its_output_needs_a_worker_that_reports_partial_ones() -> None:
    def needs(workflow: Workflow) -> int:
        return Graph(workflow, secret_names, needed_definitions).definitions_of(0)

    make = Task("make", Shell("make"))
    for reader in (
        Task("b", Shell("rm {{ tasks.make.output.id | default('') }}"), cleanup="make"),
        Task("b", Shell("rm {{ item }}"), cleanup="make", map="{{ tasks.make.output }}"),
    ):
        stored = Workflow("w", (make, reader))
        applied = with_strict_rules(stored)
        assert (needs(stored), needs(applied)) == (0, 8)
    blind = Workflow("w", (make, Task("b", Shell("rm all"), cleanup="make")))
    assert with_strict_rules(blind) == blind


@pytest.mark.parametrize("option", [{"keep": 1000}, {"cache": True}])
def test_a_new_option_keeps_its_whole_module_from_old_workers(option):
    tasks = Task("a", Python("flow:a")), Task("b", Python("flow:b"), **option)
    assert Graph(Workflow("w", tasks), secret_names, needed_definitions).definitions_of(0) == 9
