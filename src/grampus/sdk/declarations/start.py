"""Starts runs of other workflows from a workflow function: `start("clean", day=day)`, or a call of
the other function."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from typing import Any

from grampus.domain.workflow import StartWorkflow
from grampus.errors import UsageError
from grampus.sdk.declare import Duration, bind_arguments, first_line
from grampus.sdk.dynamic.current import refuse_graph_task
from grampus.sdk.tracing.param_values import param_json
from grampus.sdk.tracing.refs import Computed, Output, owner_of, task_of
from grampus.sdk.tracing.trace import Trace, current_trace


class Start:
    """Adds a task that starts a run of a published workflow, and waits for it without using a slot.

        cleaned = start("clean", day=day)
        start.options(timeout="2h")("clean", day=day)

    Pass the workflow's name, followed by its params. The output is the workflow's return value. The
    task fails if the run fails.
    """

    def __init__(self, options: Mapping[str, Any]) -> None:
        self._options = dict(options)

    def __call__(self, workflow: str, /, **params: Any) -> Any:
        trace = current_trace()
        if trace is None:
            refuse_graph_task("start")
            raise UsageError(
                "start() declares a task: call it inside a function with @workflow. A program"
                " starts a run with Client().start()"
            )
        return add_start(trace, str(workflow), params, self._options, templates=True)

    def options(
        self,
        *,
        name: str | None = None,
        after: object = None,
        timeout: Duration | None = None,
        when: object = None,
        cleanup: object = None,
        optional: bool | None = None,
        max_parallel: int | None = None,
        max_failed: int | None = None,
        description: str | None = None,
    ) -> Start:
        """Returns the same with options, for a single call.

        `name`: name of the task. Default: that of the workflow.
        `timeout`: limit of the run, from the start of the task on, with its wait in the queue. Then
            it is cancelled.
        The others are those of tasks. There is no `retry`: the tasks of the other workflow have
        their own.
        """
        given = {key: value for key, value in locals().items() if key != "self"}
        return Start({**self._options, **{k: v for k, v in given.items() if v is not None}})


start = Start({})


def add_start(
    trace: Trace,
    workflow: str,
    params: Mapping[str, Any],
    options: Mapping[str, Any],
    *,
    templates: bool,
    function: Callable[..., Any] | None = None,
) -> Any:
    """Adds the task to the graph, and returns the reference to its output. `templates`: texts of
    the user are templates."""
    given = dict(options)
    name = given.pop("name", None)
    node = trace.claim_name(name or workflow, explicit=name is not None)
    field = f"tasks.{node}.workflow.params"
    values = {
        key: trace.encode(param_json(value), f"{field}.{key}", templates)
        for key, value in params.items()
    }
    return trace.add_task(node, StartWorkflow(workflow, values), given, function)


def call_workflow(
    trace: Trace,
    flow: Callable[..., Any],
    workflow: str,
    options: Mapping[str, Any],
    args: tuple[object, ...],
    kwargs: Mapping[str, object],
) -> Any:
    """Adds a call of the function of another workflow to the graph."""
    function = inspect.unwrap(flow)
    given = dict(options)
    if "description" not in given and (text := first_line(function)):
        given["description"] = text
    node = given.get("name") or workflow
    params = bind_arguments(trace, node, function, args, kwargs)
    return add_start(trace, workflow, params, given, templates=False, function=flow)


def returned_task(trace: Trace, value: object) -> str | None:
    """Returns the task whose output a workflow function has returned, or None. Any other value is
    not kept, and causes a warning instead of an error, because earlier releases have ignored it."""
    if isinstance(value, Output) and owner_of(value) is trace and not value._path:
        return task_of(value)
    if isinstance(value, Computed):
        from grampus.sdk.tracing.recorder import located

        return trace.added.add_result(located(trace, value, "returns"))
    if value is not None:
        trace.add_note(
            "what this function returns is not kept: a workflow returns the output of one task, as"
            " in `return total(parts)`"
        )
    return None
