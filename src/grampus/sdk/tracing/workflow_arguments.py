"""Decides how the arguments of a called workflow are stored in its caller's graph.

A server can only pass on whole values. So an added task computes each argument that is neither
plain JSON nor a whole value.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from grampus.domain.flow.workflow_calls import whole_input
from grampus.domain.templates.template import references_in
from grampus.domain.workflow import Python, StartWorkflow
from grampus.sdk.tracing.constants import placeholders_in
from grampus.sdk.tracing.param_values import param_json
from grampus.sdk.tracing.recorder import changes_as_json, hint_of, located, needs_expression
from grampus.sdk.tracing.refs import Computed, Condition, Item, ParamRef, Reference, Unknown
from grampus.sdk.tracing.trace import Trace


def encode_argument(
    trace: Trace, flow: Any, name: str, value: Any, field: str, *, is_cleanup: bool
) -> Any:
    """Returns an argument of `flow`, a `WorkflowFunction`, as JSON with templates."""
    if not is_cleanup and _needs_task(trace, flow, name, value, field):
        return trace.added.compute(located(trace, value, field), field)
    return trace.encode(param_json(value), field)


def encode_items(trace: Trace, flow: Any, name: str, items: Any) -> Any:
    """Returns the list for a `map` whose elements become the argument `name`."""
    if isinstance(items, list) and all(_is_param(flow, name, item) for item in items):
        return param_json(items)
    if _needs_expression(trace, flow.__wrapped__, name, items, is_list=True):
        return trace.record("list", items)
    return items


def _needs_task(trace: Trace, flow: Any, name: str, value: Any, field: str) -> bool:
    function: Callable[..., Any] = flow.__wrapped__
    used = placeholders_in(value)
    if any(isinstance(each, Unknown | Item) for each in used) or _is_param(flow, name, value):
        return False
    if any(isinstance(each, Computed | Condition) for each in used):
        return True
    is_whole = isinstance(value, Reference) and whole_input(trace.template_of(value, field))
    if is_whole and isinstance(value, ParamRef) and value._hint == hint_of(function, name):
        return False
    if not is_whole and any(_may_be_pickled(trace, each, field) for each in used):
        return True
    return _needs_expression(trace, function, name, value)


def _needs_expression(
    trace: Trace, function: Callable[..., Any], name: str, value: Any, is_list: bool = False
) -> bool:
    """Like a task's argument, except that one without an annotation always keeps its type."""
    if hint_of(function, name) in (Any, object) and changes_as_json(value):
        return True
    return needs_expression(trace, function, name, value, is_list=is_list)


def _is_param(flow: Any, name: str, value: Any) -> bool:
    """Returns True for a constant that arrives unchanged as a param."""
    if placeholders_in(value):
        return False
    try:
        flow._to_params({name: value}, exact=True)
    except ValueError:
        return False
    return True


def _may_be_pickled(trace: Trace, value: Reference, field: str) -> bool:
    if isinstance(value, ParamRef):
        return value._hint not in (int, float, bool, str) or value._root in trace.untyped_params
    names = references_in(trace.template_of(value, field)).outputs
    producers = (task.action for task in trace.tasks if task.name in names)
    return any(isinstance(action, Python | StartWorkflow) for action in producers)
