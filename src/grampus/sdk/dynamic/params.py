"""Converts between the JSON params of a run and the arguments of its workflow function."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from grampus.domain.scalars.json_value import json_fault
from grampus.domain.schedules.schedule_params import convert_value
from grampus.domain.workflow import Param
from grampus.errors import UsageError
from grampus.sdk.tracing.param_values import param_json
from grampus.tasks.annotations import annotations_of
from grampus.tasks.arguments import as_declared, converter


def to_arguments(function: Callable[..., Any], params: Mapping[str, Any]) -> dict[str, Any]:
    """Gives each param the type of its annotation, or else that of its default."""
    arguments, hints = dict(as_declared(function, params)), annotations_of(function)
    for name, parameter in inspect.signature(function).parameters.items():
        if name in arguments and name not in hints and parameter.default is not parameter.empty:
            if (convert := converter(type(parameter.default))) is not None:
                arguments[name] = convert(arguments[name])
    return arguments


def to_params(
    function: Callable[..., Any], declared: Sequence[Param], arguments: Mapping[str, Any]
) -> dict[str, Any]:
    """Raises ValueError if the function would get other values than `arguments`."""
    params = {}
    for param in (each for each in declared if each.name in arguments):
        name, given = param.name, arguments[param.name]
        try:
            params[name] = param_json(given)
            if fault := json_fault(params[name]):
                raise ValueError(fault)
            arrives = to_arguments(function, {name: convert_value(param, params[name])})[name]
            if arrives != given:
                raise ValueError(f"it would arrive as {arrives!r:.60}")
        except (ValueError, UsageError) as error:
            raise ValueError(
                f"the param `{name}` of {function.__name__} can't take this {type(given).__name__}:"
                f" {error}. Annotate the param with that type, or remove @workflow from"
                f" {function.__name__} to make it a plain helper function"
            ) from None
    return params
