"""Computes the arguments of a sub-workflow in a local run, as the leader does in a cluster."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from grampus.domain.flow.elements import PARAM_INPUT
from grampus.domain.flow.start_params import NOT_SHOWN, StartedWorkflow, resolve_given
from grampus.domain.flow.workflow_calls import too_large_to_show, whole_input
from grampus.domain.run import Value
from grampus.domain.schedules.window import Window
from grampus.domain.templates.template import OBJECTS, evaluate
from grampus.domain.workflow import StartWorkflow, Workflow
from grampus.tasks.values.encoding import encode_plain
from grampus.tasks.values.outline import outline_of


class SubRun(NamedTuple):
    """What a local run gets from its caller."""

    params: dict[str, Any]
    #: The passed arguments, by the names of their inputs.
    inputs: dict[str, Any]
    #: The arguments that have changed on their way through JSON.
    changed: tuple[str, ...] = ()


def sub_run_of(
    action: StartWorkflow, scope: Mapping[str, Any], workflow: Workflow, window: Window
) -> SubRun:
    """Raises InvalidInput, TemplateError or ValueError."""
    whole = {name: x for name, x in action.params.items() if action.call and whole_input(x)}
    values = evaluate(whole, {**scope, OBJECTS: True})
    sized = {name: _sized(value) for name, value in values.items()}
    large = too_large_to_show(sized)
    passed = tuple(name for name in sized if sized[name].encoding == "pickle" or name in large)
    started = StartedWorkflow(
        action.name,
        0,
        workflow.params,
        window,
        passed,
        action.untyped,
        workflow.tested_params,
    )
    params, changed = resolve_given(action.params | dict.fromkeys(large, NOT_SHOWN), scope, started)
    return SubRun(
        params,
        {name + PARAM_INPUT: values[name] for name in passed},
        changed if action.call else (),
    )


def _sized(value: object) -> Value:
    """Returns a value's encoding, and the size of what the params would show."""
    encoding, data = encode_plain(value) or ("pickle", outline_of(value))
    return Value(encoding, None, None, len(data))
