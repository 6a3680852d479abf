"""Records operations on placeholders, and decides how each argument reaches its task."""

from __future__ import annotations

import itertools
import os
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from grampus.domain.scalars.json_value import json_fault
from grampus.domain.templates.template import escape, texts_in
from grampus.domain.templates.value_text import UnwritableError, without_numpy
from grampus.sdk.tracing.arrays import can_be_rebuilt, describe_array, is_array
from grampus.sdk.tracing.conditions import Group
from grampus.sdk.tracing.constants import operation, placeholders_in, to_tree, values_in
from grampus.sdk.tracing.param_types import has_model
from grampus.sdk.tracing.refs import (
    UNKNOWN,
    Computed,
    Condition,
    Derived,
    ParamRef,
    Reference,
    Unknown,
    expression_of,
    owner_of,
)
from grampus.sdk.tracing.target import HasTarget
from grampus.tasks.expressions import Tree
from grampus.tasks.signatures.annotations import DICTS, annotations_of, parts, resolved, unwrapped
from grampus.tasks.signatures.arguments import as_declared, as_json, as_sent, converter

if TYPE_CHECKING:
    from grampus.sdk.tracing.added_tasks import AddedTasks
    from grampus.sdk.tracing.recording import Recording

#: A loop such as `x = x + x` doubles an expression each time.
_MAX_PARTS = 100_000
#: With these annotations, a task asks for an array or a NumPy scalar as Python's own type.
_ASK_FOR_JSON = (list, tuple, set, frozenset, float, int, str)
_JSON_TYPES = (type(None), bool, int, float, str, list, dict)


def record(trace: Recording, name: str, *operands: object) -> Reference:
    """Returns the placeholder for the result of an operation of `tasks.expressions`."""
    used = placeholders_in(operands)
    if any(isinstance(each, Unknown) for each in used):
        return Unknown(trace, UNKNOWN)
    try:
        if any(owner_of(each) is not trace for each in used):
            raise ValueError("this placeholder belongs to another workflow")
        tree = operation(name, *operands)
        if any(True for _ in itertools.islice(texts_in(tree), _MAX_PARTS, _MAX_PARTS + 1)):
            raise ValueError("this expression is too large")
    except ValueError as error:
        trace.on_misuse(f"{error}. Compute this value in a task")
        return Unknown(trace, UNKNOWN)
    for array in filter(is_array, values_in(operands)) if used else ():
        if not can_be_rebuilt(array):
            trace.add_problem(None, describe_array("this expression", array))
    result = Computed(trace, expression_of(used[0]) if used else "a constant", tree, trace.place())
    trace.on_taken(result, used)
    return result


def changeable_results(
    function: Callable[..., Any], arguments: Mapping[str, object]
) -> list[Reference]:
    """Returns the arguments that come from other tasks, unless they are declared as scalars."""
    return [
        value
        for name, value in arguments.items()
        if isinstance(value, Reference)
        and value._root.startswith("tasks.")
        and hint_of(function, name) not in (str, int, float, bool)
    ]


def located(trace: Recording, value: object, field: str) -> Tree:
    """Returns the expression for a value, with the line to report if it fails in a run."""
    for each in placeholders_in(value):
        trace.check_owner(each, field)
    try:
        tree = to_tree(value)
    except ValueError as error:
        trace.add_problem(field, _why_not_stored(value, error))
        return ["value", None]
    file, line = value._place if isinstance(value, Computed) else trace.place()
    return ["at", escape(f"{os.path.basename(file or '')}:{line}"), tree]


def _why_not_stored(value: object, error: ValueError) -> str:
    for each in values_in(value):
        if isinstance(each, HasTarget):
            name = each._target.function.__name__
            return f"`{name}` isn't called here. To pass its result, call it: {name}(…)"
    return f"{error}. Create it in a task, and pass that task's result"


def hint_of(function: Callable[..., Any], name: str) -> Any:
    plain = unwrapped(function)
    hint = annotations_of(plain).get(name, Any)
    return hint if isinstance(hint, type) else resolved(hint, getattr(plain, "__globals__", {}))


def needs_expression(
    trace: Recording, function: Callable[..., Any], name: str, value: Any, *, is_list: bool = False
) -> bool:
    """Returns True if an argument can't travel as JSON with templates.

    `is_list`: `value` is the list of a `map`."""
    if type(value) in (str, bool, type(None)):
        return False
    is_needed = _needs_it_for_types(trace, function, name, value, is_list)
    items = value if is_list and isinstance(value, list) else [value]
    if not (arrays := list(filter(is_array, values_in(items)))):
        return is_needed
    hint = hint_of(function, name)
    if parts(hint)[0] in _ASK_FOR_JSON and all(map(is_array, items)):
        return is_needed
    is_needed = is_needed or any(map(can_be_rebuilt, arrays))
    for array in arrays:
        if not can_be_rebuilt(array):
            trace.add_problem(None, describe_array(f"`{name}` of {function.__name__}()", array))
    return is_needed


def _needs_it_for_types(
    trace: Recording, function: Callable[..., Any], name: str, value: Any, is_list: bool
) -> bool:
    sent = as_sent(function, {name: value})[name]
    if not all(map(_is_sendable, values_in(sent))):
        return True
    hint = hint_of(function, name)
    if hint is str:
        return False
    for each in placeholders_in(value):
        if each._root in trace.updated_roots:
            return True
        if not is_list and (each._path or isinstance(each, Derived)):
            return True
        if isinstance(each, ParamRef) and parts(hint)[0] not in DICTS:
            if each._root in trace.typed_params or (has_model(each._hint) and has_model(hint)):
                return True
    if not _has_changed_types(value):
        return False
    items = value if is_list and isinstance(value, list) else [value]
    return not all(_is_restored(function, name, hint, each) for each in items)


def _has_changed_types(value: object) -> bool:
    """Returns True if `value` contains a type that JSON doesn't preserve."""
    return any(
        _is_converted(each._hint)
        if isinstance(each, Reference)
        else type(without_numpy(each)) not in (*_JSON_TYPES, Group)
        for each in values_in(value)
    )


def _is_converted(hint: Any) -> bool:
    kind, inner = parts(hint)
    if kind is float or converter(hint) is None:
        return False
    return converter(kind) is not None or any(map(_is_converted, inner))


def changes_as_json(value: object) -> bool:
    """Returns True if JSON doesn't preserve `value`."""
    if any(is_array(each) and can_be_rebuilt(each) for each in values_in(value)):
        return True
    return _has_changed_types(value) or not all(map(_is_sendable, values_in(value)))


def _is_sendable(value: object) -> bool:
    if isinstance(value, Reference):
        return not isinstance(value, Computed | Condition)
    if isinstance(value, dict):
        return all(isinstance(key, str) for key in value)
    if is_array(value):
        try:
            return not json_fault(as_json(value))
        except UnwritableError:
            return False
    return isinstance(value, str | list | tuple | Group) or not json_fault(without_numpy(value))


def _is_restored(function: Callable[..., Any], name: str, hint: Any, value: object) -> bool:
    """Returns True if the annotation of an argument restores `value` from its JSON."""
    if isinstance(value, Reference):
        return bool(value._hint == hint)
    if placeholders_in(value) or converter(hint) is None:
        return False
    try:
        restored = as_declared(function, as_sent(function, {name: value}))[name]
        return to_tree(restored) == to_tree(value)
    except ValueError:
        return False


def encode_arguments(
    trace: Recording,
    added: AddedTasks,
    node: str,
    function: Callable[..., Any],
    arguments: Mapping[str, object],
    options: Mapping[str, Any],
) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Returns `args` and `computed` of a Python task."""
    values, computed = dict[str, Any](), list[str]()
    for name, value in arguments.items():
        field = f"tasks.{node}.python.args.{name}"
        if not needs_expression(trace, function, name, value):
            values[name] = trace.encode(as_sent(function, {name: value})[name], field)
        elif added.needs_other_environment(tree := located(trace, value, field), options):
            values[name] = added.compute(tree, field)
        else:
            values[name] = tree
            computed.append(name)
    return values, tuple(sorted(computed))
