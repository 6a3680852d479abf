"""Creates the placeholders that a workflow function gets for its params."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from datetime import date
from typing import Any

from grampus.domain.scalars.json_value import json_fault
from grampus.domain.workflow import Param
from grampus.sdk.tracing.constants import hint_tree
from grampus.sdk.tracing.param_types import has_model
from grampus.sdk.tracing.recorder import hint_of
from grampus.sdk.tracing.refs import ParamRef, tree_of
from grampus.sdk.tracing.trace import Trace
from grampus.tasks.signatures.annotations import annotations_of
from grampus.tasks.signatures.arguments import as_json, converter


def param_refs(
    trace: Trace, function: Callable[..., Any], params: list[Param]
) -> dict[str, ParamRef]:
    """In an expression, each param has the type that `function` declares for it."""
    declared = inspect.signature(function).parameters
    refs = {}
    for param in params:
        name, default = param.name, declared[param.name].default
        hint = hint_of(function, name)
        if name not in annotations_of(function) and default is not None:
            hint = str if param.required else type(default)
        if default is None and hint is not Any:
            hint = hint | None
        ref = refs[name] = ParamRef(trace, f"params.{name}")
        ref._hint = hint
        if hint in (str, date):
            trace.name_params[tree_of(ref)[1]] = hint
        if name not in annotations_of(function):
            trace.untyped_params.add(ref._root)
        if not param.required and json_fault(as_json(default)):
            trace.typed_params.add(ref._root)
        if converter(hint) is None:
            continue
        try:
            ref._tree = ["typed", tree_of(ref), hint_tree(hint)]
        except ValueError:
            ref._tree = []  # Workers can't import the class, which only matters in an expression.
            continue
        if has_model(hint):
            ref._tree = trace.added.build_param(name, ["at", ref._root, ref._tree])
    return refs
