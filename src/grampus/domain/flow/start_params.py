"""Computes the params of a run that a task starts. Like `conditions` it does no I/O, and servers
call it in a separate process."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence, Set
from contextlib import suppress
from itertools import repeat
from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.flow.conditions import Scope
from grampus.domain.flow.outline import Fields, OutlineReader
from grampus.domain.large_params import read_placeholder, set_large_aside
from grampus.domain.param_schema import normalize_value
from grampus.domain.params import PARAMS_LIMIT, resolve_params
from grampus.domain.scalars.database_values import without_types
from grampus.domain.scalars.json_value import json_fault
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.schedules.schedule_params import convert_value
from grampus.domain.schedules.window import Window
from grampus.domain.templates.references import ITEM, TemplateError
from grampus.domain.templates.template import evaluate, is_simple, texts_in
from grampus.domain.templates.value_text import json_of
from grampus.domain.workflow import Param, Schema
from grampus.errors import InvalidInput

#: Stands in the params for a passed argument that has no short JSON form.
NOT_SHOWN = "<passed by the caller>"


class StartedWorkflow(Struct, frozen=True):
    """The workflow whose run is started."""

    name: str
    version: int
    params: tuple[Param, ...]
    #: The window of the run. It comes from the run that starts it, so the ledger has to store it.
    window: Window
    #: Only in a bound call: the arguments that are passed, and those that take any value.
    passed: tuple[str, ...] = ()
    untyped: tuple[str, ...] = ()
    #: `Workflow.tested_params`
    tested: tuple[str, ...] = ()
    #: `StartWorkflow.classes`
    classes: tuple[str, ...] = ()


class StartParams(Struct, frozen=True):
    """The params of the run that is started."""

    #: All params of the run; None if they cannot be computed.
    params: dict[str, Any] | None
    #: Why there are none.
    reason: str = ""
    #: The arguments that have changed on their way through JSON.
    changed: tuple[str, ...] = ()


def evaluate_start(
    given: Mapping[str, Any], scope: Scope, started: StartedWorkflow, item: Sequence[Any] = ()
) -> StartParams:
    """Returns the params of the run. `given` has JSON values with templates. `item` contains the
    element of the list for which the run starts, or nothing."""
    try:
        values = scope.values(OutlineReader(names_classes=True))
        for name in values["tasks"].keys() & scope.tagged:  # Params are plain JSON.
            values["tasks"][name]["output"] = without_types(values["tasks"][name]["output"])
        if item:
            values[ITEM] = item[0]
        found, changed = resolve_given(given, values, started, _large_params_of(scope))
    except (InvalidInput, TemplateError, ValueError) as error:
        return StartParams(None, storable_reason(f"{started.name}: {error}"))
    return StartParams(found, changed=changed)


def _large_params_of(scope: Scope) -> set[str]:
    """Returns the hashes of those that the starting run has from an event."""
    return {found[0] for found in map(read_placeholder, scope.params.values()) if found}


def resolve_given(
    given: Mapping[str, Any],
    values: Mapping[str, Any],
    started: StartedWorkflow,
    large: Set[str] = frozenset(),
) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Returns all params of a run, and the names of those that JSON has changed. `given` has JSON
    values with templates over `values`. Raises InvalidInput, TemplateError or ValueError."""
    declared = {param.name: param for param in started.params}
    for name in declared.keys() & given.keys() & {*started.passed, *started.untyped}:
        declared[name] = Param(name, "json")
    found, changed = {}, []
    for name, template in given.items():
        try:
            value = original = evaluate(template, values)
            if json_fault(value):  # It is part of a pickled output, such as a date.
                value = json.loads(json_of(value, strict=True))
            found[name] = convert_value(declared[name], value) if name in declared else value
        except (TemplateError, ValueError) as error:
            if name not in started.passed:
                raise ValueError(f"params.{name}: {error}") from None
            found[name] = NOT_SHOWN
        if name in declared and name not in started.passed:
            classes = {f"{name}.{each}" for each in _classes_in(original)}
            if _is_changed(declared[name], original) or not classes.issubset(started.classes):
                changed.append(name)
    for param in started.params:
        if param.name in started.tested and param.name in found:
            _check_tested(param, found[param.name], param.name in started.passed)
    params, tick = list(declared.values()), started.window.scope()
    if large:  # One that is passed on unchanged shares its blob.
        whole = resolve_params(params, found, tick, of_event=True)
        shown, blobs = set_large_aside(whole, PARAMS_LIMIT)
        if blobs.keys() <= large and len(shown) <= PARAMS_LIMIT:
            return msgspec.json.decode(shown), tuple(changed)
    return resolve_params(params, found, tick), tuple(changed)


def _check_tested(param: Param, value: Any, is_passed: bool) -> None:
    with suppress(ValueError):
        if not (is_passed and param.required):
            normalize_value(param, value)
            return
    raise ValueError(
        f"params.{param.name} has no annotation, so `is` or `isinstance` has assumed the type"
        f" {param.type}. Annotate it, for example as `{param.name}: object`"
    )


def _classes_in(value: Any) -> Iterator[str]:
    if isinstance(value, Fields):
        yield value.class_name
    if isinstance(value, dict | list | tuple):
        for part in value.values() if isinstance(value, dict) else value:
            yield from _classes_in(part)


def _is_changed(declared: Param | Schema, value: Any) -> bool:
    """Returns True if the type of a param can't restore a value from its JSON."""
    if declared.any_of or declared.choices or declared.fields:
        return False
    items = declared.items or Schema("json")
    if declared.type == "list" and isinstance(value, list | tuple):
        schemas = items if isinstance(items, tuple) else repeat(items)
        return any(map(_is_changed, schemas, value))
    if isinstance(value, dict) and isinstance(items, Schema):
        return any(not isinstance(key, str) or _is_changed(items, value[key]) for key in value)
    if declared.type == "str":
        return isinstance(value, int | float) or hasattr(value, "toordinal")
    return declared.type == "json" and (isinstance(value, tuple) or bool(json_fault(value)))


def item_templates(params: Mapping[str, Any]) -> dict[str, str]:
    """Returns templates for the params of a dynamic call, if the item is the list of their values.
    That way, no value is read as a template."""
    return {name: f"{{{{ {ITEM}[{position}] }}}}" for position, name in enumerate(params)}


def is_quick(given: Mapping[str, Any], started: StartedWorkflow) -> bool:
    """Returns True if the params only contain plain references, which can be computed without a
    separate process."""
    defaults = [param.default for param in started.params if not param.required]
    return all(map(is_simple, texts_in([dict(given), defaults])))


def decode_scope(scope: Scope) -> Scope:
    """Returns the scope with decoded values instead of JSON."""
    return msgspec.json.decode(msgspec.json.encode(scope), type=Scope)
