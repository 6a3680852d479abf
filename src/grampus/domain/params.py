"""Parses the params of a run from text, adds defaults, and checks them.

`param_schema` defines which values a param may have.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from grampus.domain.large_params import (
    MAX_EVENT_PARAMS_BYTES,
    read_placeholder,
)
from grampus.domain.param_keys import check_keys, gather_keys, settable_params
from grampus.domain.param_schema import Declared, describe_allowed, format_choice, normalize_value
from grampus.domain.scalars.suggestions import (
    MAX_SUGGESTIONS,
    did_you_mean,
    few_suggestions,
    list_names,
)
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import evaluate, is_template, render
from grampus.domain.workflow import Param, Schema
from grampus.errors import InvalidInput, Problem, more_problems

#: Maximum size of all params of a run as JSON, in bytes.
PARAMS_LIMIT = 64 * 1024

_WORDS = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}


def parse_text(param: Declared, text: str) -> Any:
    """Returns the value of `-p name=text`. Raises ValueError with a description of what is allowed.

    A bool is true/false, yes/no or 1/0; a list is a JSON array or texts separated by commas; `null`
    is None if the param is nullable. A text in JSON quotes loses them, unless the type is a plain
    `str`.
    """
    try:
        return normalize_value(param, _parse(param, text))
    except (ValueError, RecursionError) as error:
        is_any = param.type == "json" and not param.any_of and not param.choices
        what = "JSON, with strings in double quotes" if is_any else describe_allowed(param)
        cause = f": {error}" if param.fields else ""
        raise ValueError(f"{text[:80]!r} is not {what}{cause}") from None


def _parse(declared: Declared, text: str) -> Any:
    if declared.nullable and text == "null":
        return None
    for choice in declared.choices:
        if format_choice(choice) == text:
            return choice
    if text.lstrip()[:1] in ('"', "[", "{") and not _is_plain_text(declared):
        with contextlib.suppress(ValueError, RecursionError):
            return normalize_value(declared, msgspec.json.decode(text))
    if declared.any_of:
        return _parse_alternatives(declared, text)
    match declared.type:
        case "int" if text.strip().lstrip("+-").isdecimal():
            return int(text)
        case "float":
            return float(text)
        case "bool":
            return _WORDS.get(text.strip().lower(), text)
        case "date" | "datetime" | "decimal":
            return text.strip()
        case "json" | "dict":
            return msgspec.json.decode(text)
        case "list":
            return _parse_list(declared.items, text)
    return text


def _is_plain_text(declared: Declared) -> bool:
    return declared.type == "str" and not declared.nullable and not declared.choices


def _parse_list(items: Schema | tuple[Schema, ...] | None, text: str) -> Any:
    if text.lstrip().startswith("["):
        return msgspec.json.decode(text)
    parts = [part.strip() for part in text.split(",")] if text.strip() else []
    if items is None:
        return parts
    each = items if isinstance(items, tuple) else [items] * len(parts)
    if any(item.type in ("list", "dict") for item in each):
        raise ValueError("lists and objects in a list are written as JSON")
    return [parse_text(item, part) for item, part in zip(each, parts, strict=True)]


def _parse_alternatives(declared: Declared, text: str) -> Any:
    """Returns the value for the first type that can represent the text without loss: if int and str
    are allowed, `7` is a number and `007` a text."""
    with contextlib.suppress(ValueError, RecursionError):
        value = msgspec.json.decode(text)
        if _to_json(value) == text == _to_json(normalize_value(declared, value)):
            return value
    found = []
    for option in sorted(declared.any_of, key=lambda option: option.type == "str"):
        with contextlib.suppress(ValueError):
            value = parse_text(option, text)
            if format_value(option, value) == text:
                return value
            found.append(value)
    if not found:
        raise ValueError("of none of the types")
    return found[0]


def _to_json(value: Any) -> str:
    return msgspec.json.encode(value).decode()


def format_value(declared: Declared, value: Any) -> str:
    """Returns the text for which `parse_text` returns `value`."""
    if isinstance(value, str):
        with contextlib.suppress(ValueError):
            if parse_text(declared, value) == value:
                return value
    return _to_json(value)


def default_value(param: Param, tick: Mapping[str, Any]) -> Any:
    """Returns the default of `param` at a tick. Raises ValueError if it does not match the param's
    type.

    A template gives text, which is parsed like that of `parse_text`. In a default that is a list or
    JSON, the templates within it are resolved.
    """
    default, scope = param.default, {"tick": tick}
    if isinstance(default, str) and is_template(default) and (param.type != "json" or param.any_of):
        return parse_text(param, render(default, scope, quote=False))
    value = evaluate(default, scope)
    found = normalize_value(param, value)
    # For a float param, the default 1 stays 1 in texts, as its author wrote it.
    return value if found == value else found


def resolve_params(
    params: Sequence[Param],
    given: Mapping[str, Any],
    tick_scope: Mapping[str, Any],
    *,
    of_event: bool = False,
) -> dict[str, Any]:
    """Returns all params with their values, in declaration order.

    Raises InvalidInput with all problems: unknown and missing names, wrong types, too much data.
    """
    problems: list[Problem] = []
    known = {param.name: param for param in settable_params(params)}
    given = gather_keys(params, given)
    if unknown := [name for name in given if name not in known]:
        with few_suggestions():
            for name in unknown[:MAX_SUGGESTIONS]:
                text = f"unknown param `{name}`{did_you_mean(name, known)}"
                problems.append(_problem(name, text, allowed=list_names(known) or "no params"))
    values: dict[str, Any] = {}
    for param in params:
        if not of_event and read_placeholder(given.get(param.name)):  # It repeats an event's run.
            values[param.name] = given[param.name]
        elif param.name in given:
            value = given[param.name]
            try:
                values[param.name] = normalize_value(param, value)
            except ValueError as error:
                found, text = repr(value)[:80], str(error)
                problems.append(
                    _problem(param.name, text, found=found, allowed=describe_allowed(param))
                )
        elif param.required:
            text = "is missing, and has no default"
            problems.append(_problem(param.name, text, allowed=describe_allowed(param)))
        else:
            try:
                values[param.name] = default_value(param, tick_scope)
            except (TemplateError, ValueError) as error:
                problems.append(_problem(param.name, f"the default cannot be used: {error}"))
    if len(unknown) > MAX_SUGGESTIONS:
        problems.append(more_problems(len(unknown) - MAX_SUGGESTIONS))
    most = MAX_EVENT_PARAMS_BYTES if of_event else PARAMS_LIMIT
    if not problems and (size := len(msgspec.json.encode(values))) > most:
        text = "the params are too large; pass a path or a URL instead"
        found, limit = f"{size} bytes", f"{most} bytes"
        problems.append(Problem(text, field="params", found=found, allowed=limit))
    if problems := problems or list(check_keys(params, values)):
        raise InvalidInput(problems)
    return values


def without_defaults(
    params: Sequence[Param], values: Mapping[str, Any], tick_scope: Mapping[str, Any]
) -> dict[str, Any]:
    """Returns the values of an earlier run that another run takes over: those of `params`, except
    for the defaults at the tick of the earlier run."""
    return {
        param.name: values[param.name]
        for param in params
        if param.name in values and not _is_default(param, values[param.name], tick_scope)
    }


def _is_default(param: Param, value: Any, tick_scope: Mapping[str, Any]) -> bool:
    try:
        default = default_value(param, tick_scope)
    except (TemplateError, ValueError):
        return False
    return not param.required and _to_json(default) == _to_json(value)


def _problem(
    name: str, message: str, found: str | None = None, allowed: str | None = None
) -> Problem:
    return Problem(message, field=f"params.{name}", found=found, allowed=allowed)
