"""Decides whether a template, which compares JSON values, can stand for a comparison in Python."""

from __future__ import annotations

import datetime
import enum
import types
from typing import Any

from grampus.domain.templates.value_text import without_numpy
from grampus.sdk.tracing.constants import values_in
from grampus.sdk.tracing.recorder import hint_of
from grampus.sdk.tracing.refs import Output, Reference, task_of, trace_of
from grampus.tasks.annotations import UNIONS, parts
from grampus.tasks.arguments import converter

_JSON_TYPES = (bool, int, float, str, list, dict)


def compares_as_json(left: Reference, right: object) -> bool:
    """A result without an annotation counts as JSON, because validation needs the templates to
    find branches that exclude each other."""
    if right is None:
        return True
    kinds = _types(left) | _types(right)
    if len(kinds) == 1:
        (kind,) = kinds
        if kind is datetime.date or isinstance(kind, enum.EnumMeta):
            return True
    return all(kind in _JSON_TYPES or converter(kind) is None for kind in kinds)


def _types(value: object) -> set[Any]:
    found = set[Any]()
    for each in values_in(value):
        hint = _hint(each) if isinstance(each, Reference) else type(without_numpy(each))
        kind, inner = parts(hint)
        found.update([parts(member)[0] for member in inner] if kind in UNIONS else [kind])
    return found - {types.NoneType}


def _hint(value: Reference) -> Any:
    if type(value) is Output and not value._path:
        if function := trace_of(value).functions.get(task_of(value)):
            return hint_of(function, "return")
    return value._hint
