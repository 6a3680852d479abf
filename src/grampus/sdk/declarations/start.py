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
from grampus.sdk.tracing.param_types import param_classes, untyped_params
from grampus.sdk.tracing.param_values import param_json
from grampus.sdk.tracing.refs import Computed, Item, Output, owner_of, task_of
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
        node, options = _claim(trace, str(workflow), self._options)
        values = {
            key: trace.encode(param_json(value), f"tasks.{node}.workflow.params.{key}", True)
            for key, value in params.items()
        }
        return trace.add_task(node, StartWorkflow(str(workflow), values), options)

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


def _claim(trace: Trace, workflow: str, options: Mapping[str, Any]) -> tuple[str, dict[str, Any]]:
    """Returns the name of the new task, and its other options."""
    others = dict(options)
    name = others.pop("name", None)
    return trace.claim_name(name or workflow, explicit=name is not None), others


def call_workflow(
    trace: Trace,
    flow: Callable[..., Any],
    workflow: str,
    options: Mapping[str, Any],
    args: tuple[object, ...],
    kwargs: Mapping[str, object],
) -> Any:
    """Adds a call of the function of another workflow to the graph."""
    from grampus.sdk.tracing.workflow_arguments import encode_argument, encode_items

    function = inspect.unwrap(flow)
    node, given = _claim(trace, workflow, options)
    if "description" not in given and (text := first_line(function)):
        given["description"] = text
    params, is_cleanup = {}, given.get("cleanup") is not None
    arguments = bind_arguments(trace, node, function, args, kwargs)
    if trace.shared_state is not None:
        uses = trace.later_uses[node] = trace.shared_state.on_call(
            function, given, is_workflow=True
        )
        trace.shared_state.on_constants(function, arguments, uses)
    for name, value in arguments.items():
        field = f"tasks.{node}.workflow.params.{name}"
        params[name] = encode_argument(trace, flow, name, value, field, is_cleanup=is_cleanup)
        if isinstance(value, Item) and not is_cleanup:
            given["map"] = encode_items(trace, flow, name, given["map"])
    action = StartWorkflow(
        workflow,
        params,
        call=True,
        untyped=untyped_params(function),
        classes=param_classes(function),
    )
    return trace.add_task(node, action, given, flow)


def returned_task(trace: Trace, value: object) -> str | None:
    """Returns the task whose output is what a workflow function has returned, or None."""
    from grampus.sdk.tracing.constants import placeholders_in, to_tree
    from grampus.sdk.tracing.recorder import located

    if value is None or trace.unsure:
        return None
    if type(value) is Output and owner_of(value) is trace and not value._path:
        return task_of(value)
    try:
        tree = ["at", "return", to_tree(value)]
        if isinstance(value, Computed):
            tree = located(trace, value, "returns")
        name = trace.added.add_result(tree)
    except ValueError as error:
        text = f"what this function returns can't be kept: {error}. Return the result of one task"
        if not trace.reader.problems:  # It may be their consequence.
            trace.reader.add_problem("", text)
        return None
    for each in placeholders_in(value):
        trace.check_owner(each, "returns")
    trace.reader.places[f"tasks.{name}"] = trace.reader.places[""]
    return name
