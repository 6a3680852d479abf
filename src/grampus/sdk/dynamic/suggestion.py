"""Suggests `dynamic=True` for Python that a graph can't express, if nothing speaks against it."""

from __future__ import annotations

import inspect
from collections.abc import Collection
from dataclasses import replace
from typing import Any

from grampus.domain.validation.dynamic import INSTEAD
from grampus.errors import Problem
from grampus.sdk.dynamic.targets import find_reachable, names_in_reach

#: Names of what a dynamic workflow refuses, or can't replay. The search is by name, because a
#: refused trace hasn't run all branches. A false match only costs the suggestion.
_OBSTACLES = frozenset((
    "options", "shell", "sql", "http", "notebook", "score", "wait", "approve", "start", "either",
    "failed", "ended", "state", "default", "files", "task",
    "tempfile", "TemporaryDirectory", "NamedTemporaryFile", "mkdtemp",
    "Thread", "ThreadPoolExecutor", "ProcessPoolExecutor", "Pool", "to_thread",
    "now", "utcnow", "today", "time", "random", "randint", "choice", "uuid4",
))  # fmt: skip


def could_be_dynamic(flow: Any) -> bool:
    """`flow` is a `WorkflowFunction`."""
    function = flow.__wrapped__
    if function.__globals__.get(function.__qualname__) is not flow or flow._options.get(
        "on_failure"
    ):
        return False
    targets = [each._target for each in find_reachable([function])]
    if any(INSTEAD.keys() & target.options.keys() for target in targets):
        return False
    has_async = any(inspect.iscoroutinefunction(target.function) for target in targets)
    if has_async and not inspect.iscoroutinefunction(function):
        return False
    own = {target.function.__name__ for target in targets}
    return _OBSTACLES.isdisjoint(names_in_reach([function]) - own)


def with_suggestion(message: str) -> str:
    return (
        f"{message.rstrip('.')}. Or use @workflow(dynamic=True), where each call waits for its"
        " result and .submit() runs calls in parallel"
    )


def suggest_dynamic(flow: Any, graph_limits: Collection[str], problems: list[Problem]) -> None:
    """Adds the suggestion to the first of `problems` whose message is in `graph_limits`."""
    if any("don't order tasks" in message for message in graph_limits):
        return  # Airflow's `>>` isn't plain Python either.
    for position, problem in enumerate(problems):
        if problem.message in graph_limits:
            if could_be_dynamic(flow):
                problems[position] = replace(problem, message=with_suggestion(problem.message))
            return
