"""What is refused because it can never run does not run, whatever becomes of the other tasks."""

from __future__ import annotations

from itertools import product
from random import Random
from typing import Any

import msgspec
import pytest

from grampus.domain.flow.conditions import Condition, Scope, evaluate_condition
from grampus.domain.flow.exclusion import find_exclusive
from grampus.domain.flow.refusals import find_impossible
from grampus.domain.flow.rules import FlowRules
from grampus.domain.graph import canonical
from grampus.domain.templates.facts import facts_of
from grampus.domain.workflow import Task, Workflow
from grampus.sdk.loading.yaml.dump import dump
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.sdk.local_run.flow import LocalFlow
from tests.properties.test_flow_rules import draw

CONDITIONS = [
    "params.mode == 'full'",
    "params.mode == 'delta'",
    "params.mode != 'full'",
    "params.rows > 1",
    "params.rows <= 1",
    "params.rows < 1 or params.mode == 'full'",
    "not (params.rows < 1 or params.mode == 'full')",
    "params.rows > 1 and params.mode == 'delta'",
    "params.rows == 2",
]
PARAMS: list[dict[str, Any]] = [
    {"mode": mode, "rows": rows} for mode, rows in product(["full", "delta"], range(3))
]


def play(tasks: list[Task], params: dict[str, Any], failing: set[str]) -> dict[str, str]:
    """Returns how the tasks have ended that were started."""
    began: dict[str, str] = {}

    def execute(task: Task) -> None:
        began[task.name] = "FAILED" if task.name in failing else "SUCCEEDED"
        if task.name in failing:
            raise ValueError(task.name)

    def ask(task: Task) -> Condition:
        assert task.when is not None
        return evaluate_condition(task.when, Scope("r", "w", 1, params, 0, "UTC", {}, {}))

    flow = Workflow("w", tuple(tasks), on_failure="continue")
    LocalFlow(flow, execute, ask, lambda *_: None).run(raises=False)
    return began


def test_a_refused_combination_never_runs() -> None:
    refused = 0
    for seed in range(1_000):
        rng = Random(seed)
        tasks = [msgspec.structs.replace(task, when=None) for task in draw(rng)[0]]
        impossible = find_impossible(FlowRules(tasks))
        refused += len(impossible)
        names = [task.name for task in tasks]
        for _ in range(25 if impossible else 0):
            ended = play(tasks, {}, {name for name in names if rng.random() < 0.4})
            for found in impossible:
                task, handler = names[found.task], names[found.handler]
                assert task not in ended or (
                    task != handler and ended.get(handler) != "SUCCEEDED"
                ), (seed, found)
    assert refused > 50


def test_tasks_with_conditions_that_exclude_each_other_never_run() -> None:
    refused = 0
    for seed in range(1_000):
        rng = Random(seed)
        tasks = [
            msgspec.structs.replace(
                task, when=f"{{{{ {rng.choice(CONDITIONS)} }}}}" if rng.random() < 0.6 else None
            )
            for task in draw(rng)[0]
        ]
        exclusive = find_exclusive(FlowRules(tasks))
        refused += len(exclusive)
        for params in PARAMS if exclusive else ():
            ended = play(tasks, params, set())
            assert not ended.keys() & {tasks[found.task].name for found in exclusive}, seed
    assert refused > 50


@pytest.mark.parametrize("first", CONDITIONS)
def test_facts_exclude_each_other_only_if_no_value_fits_both(first: str) -> None:
    for second in CONDITIONS:
        pair = (facts_of(f"{{{{ {first} }}}}"), facts_of(f"{{{{ {second} }}}}"))
        if any(one.excludes(other) for one, other in product(*pair)):
            both = f"{{{{ ({first}) and ({second}) }}}}"
            for params in PARAMS:
                scope = Scope("r", "w", 1, params, 0, "UTC", {}, {})
                assert evaluate_condition(both, scope).outcome == "skip"


def test_all_edges_are_printed_and_read_back() -> None:
    for seed in range(300):
        found = canonical(Workflow("w", tuple(draw(Random(seed))[0])))
        (declared,), _ = read_yaml(dump(found), "f.yaml")
        assert declared.workflow == found, dump(found)
        assert declared.workflow.content() == found.content()
