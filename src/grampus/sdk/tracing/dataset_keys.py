"""Turns placeholders in the names of partitions into templates, as in f"sales/day={day}"."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from grampus.sdk.tracing.refs import Computed, Reference, expression_of, owner_of, tree_of

TemplateOf = Callable[[Reference], str]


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
