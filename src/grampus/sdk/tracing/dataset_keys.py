"""Turns placeholders in the names of partitions into templates, as in f"sales/day={day}"."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any

from grampus.sdk.tracing.refs import Computed, Reference, expression_of, owner_of, tree_of

TemplateOf = Callable[[Reference], str]
_DATE_FORMAT = re.compile(r"%[%\w/=.-]+", re.ASCII)


class DatasetKey:
    """Stands for a placeholder in a key of `reads` or `writes`, because that has no hash."""

    def __init__(self, reference: Reference) -> None:
        self.reference = reference


def with_templates(datasets: Mapping[Any, Any], template_of: TemplateOf) -> dict[Any, Any]:
    entries = {}
    for key, entry in datasets.items():
        if isinstance(entry, Mapping) and "partitions" in entry:
            entry = {**entry, "partitions": _as_template(entry["partitions"], template_of)}
        if isinstance(key, DatasetKey):
            key = _as_template(key.reference, template_of)
        entries[key] = entry
    return entries


def param_template(value: Reference, kinds: Mapping[str, type]) -> str | None:
    """Returns the template for `{day}` or `{day:%Y}` in an f-string, or None if a task has to
    compute the value. Only a template shows that each date names its own partitions. `kinds` has
    the params that are a `str` or a `date`, by their templates."""
    match tree_of(value) if isinstance(value, Computed) else None:
        case ["format", ["value", param] | ["typed", ["value", param], _], ["value", spec]]:
            kind = kinds.get(str(param))
            if kind is not None and spec == "":
                return str(param)
            if kind is not None and kind is not str and _DATE_FORMAT.fullmatch(str(spec)):
                return f"{param.removesuffix('}}')}| strftime('{spec}') }}}}"
    return None


def _as_template(value: object, template_of: TemplateOf) -> object:
    if isinstance(value, list | tuple):
        return [_as_template(each, template_of) for each in value]
    if isinstance(value, Computed) and tree_of(value)[0] == "text":
        return "".join(_part_of_text(value, part, template_of) for part in tree_of(value)[1:])
    return template_of(value) if isinstance(value, Reference) else value


def _part_of_text(text: Computed, part: list[Any], template_of: TemplateOf) -> str:
    """Each value of an f-string is inserted by itself, so that it is escaped."""
    if part[0] == "value":
        return str(part[1])
    return template_of(Computed(owner_of(text), expression_of(text), part, text._place))
