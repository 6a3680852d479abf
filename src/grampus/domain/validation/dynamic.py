"""Checks the definition of a dynamic workflow: one driver, followed by the tasks it can call."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.datasets.options import DATASET_OPTIONS
from grampus.domain.task_options import TASK_OPTIONS, is_set
from grampus.domain.workflow import Python, StartWorkflow, Workflow
from grampus.errors import Problem

#: The options that called tasks can't have, and what to do instead.
INSTEAD = {
    **dict.fromkeys(("after", "either", "ended"), "make the calls in order"),
    **dict.fromkeys(("failed", "optional", "max_failed"), "use `try` and `except`"),
    "when": "use `if`",
    "cleanup": "use `try` and `finally`",
    "map": "call its map()",
    "nodes": "move the task into a graph workflow, and call that",
    "endpoint": "declare a service",
}
_OF_DRIVERS = frozenset((
    "name", "action", "dynamic", "slots", "retry", "max_lost", "env", "group", "requires",
    "description",
))  # fmt: skip


def check_dynamic(workflow: Workflow) -> Iterator[Problem]:
    if not any(task.dynamic for task in workflow.tasks):
        return
    driver, *called = workflow.tasks
    is_driver = driver.dynamic == "driver" and isinstance(driver.action, Python)
    if not is_driver or driver.slots or workflow.service is not None:
        text = "a dynamic workflow begins with its driver: declare it with @workflow(dynamic=True)"
        yield Problem(text, field=f"tasks.{driver.name}.dynamic")
        return
    if workflow.on_failure != "stop":
        text = "has no effect in a dynamic workflow. Remove it, and use `try` and `except`"
        yield Problem(text, field="on_failure")
    for option in TASK_OPTIONS:
        if option not in _OF_DRIVERS and is_set(driver, option):
            text = "a driver can't have this option"
            if option in DATASET_OPTIONS:
                text = "a dynamic workflow's function has no datasets: use them in a task it calls"
            yield Problem(text, field=f"tasks.{driver.name}.{option}")
    for task in called:
        if task.dynamic != "called" or not isinstance(task.action, Python | StartWorkflow):
            text = "a dynamic workflow can only call Python tasks and workflows"
            yield Problem(text, field=f"tasks.{task.name}.dynamic")
        for option, instead in INSTEAD.items():
            if is_set(task, option):
                text = f"a dynamic workflow doesn't support this option. Remove it, and {instead}"
                yield Problem(text, field=f"tasks.{task.name}.{option}")
