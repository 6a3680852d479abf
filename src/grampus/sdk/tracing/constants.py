"""Turns Python values, which may contain placeholders, into trees of `tasks.expressions`."""

from __future__ import annotations

import collections
import dataclasses
import datetime
import decimal
import enum
import functools
import pathlib
import sys
import types
import uuid
import zoneinfo
from collections.abc import Iterator
from typing import Any

from grampus.domain.scalars.json_value import json_fault
from grampus.domain.templates.template import escape
from grampus.domain.templates.value_text import without_numpy
from grampus.sdk.tracing.arrays import can_be_rebuilt, is_array, items_of
from grampus.sdk.tracing.marked_templates import is_marked, keep_mark
from grampus.sdk.tracing.refs import Reference, tree_of
from grampus.tasks.expressions import Tree
from grampus.tasks.signatures.annotations import UNIONS, parts
from grampus.tasks.signatures.arguments import converter
from grampus.tasks.signatures.model_classes import is_model, is_pydantic

_SCALARS = frozenset({types.NoneType, bool, int, float, str})
_FROM_TEXT: dict[type, str] = {
    int: "int",
    float: "float",
    datetime.date: "date.fromisoformat",
    decimal.Decimal: "Decimal",
    pathlib.PosixPath: "Path",
    pathlib.PurePosixPath: "PurePosixPath",
    uuid.UUID: "UUID",
    zoneinfo.ZoneInfo: "ZoneInfo",
}


def operation(name: str, *operands: object) -> Tree:
    return [name, *map(to_tree, operands)]


def to_tree(value: Any) -> Tree:
    """Returns the expression that rebuilds `value` with its exact type. Raises ValueError."""
    if isinstance(value, Reference):
        return tree_of(value)
    if is_array(value) and can_be_rebuilt(value):
        return _array_tree(value)
    value = without_numpy(value)
    kind = type(value)
    if kind in _SCALARS and not json_fault(value):
        return ["value", escape(value) if kind is str and not is_marked(value) else value]
    if kind is pathlib.WindowsPath:
        return operation("Path", value.as_posix())
    if kind in _FROM_TEXT:
        return operation(_FROM_TEXT[kind], keep_mark(str(value)))
    if kind is list:
        return operation("[]", *value)
    if kind is dict:
        return operation("{}", *(part for pair in value.items() for part in pair))
    if kind is tuple:
        return operation("tuple", list(value))
    if kind in (set, frozenset):
        return [kind.__name__, ["[]", *sorted(map(to_tree, value), key=repr)]]
    if kind in (range, slice):
        return operation(kind.__name__, value.start, value.stop, value.step)
    if kind is bytes:
        return operation("bytes", value.hex())
    if kind is datetime.timedelta:
        return operation("timedelta", value.days, value.seconds, value.microseconds)
    if kind is datetime.timezone:
        return operation("timezone", *value.__getinitargs__())
    if kind is datetime.time:
        numbers = [value.hour, value.minute, value.second, value.microsecond]
        return operation("call", "time", numbers, {"tzinfo": value.tzinfo, "fold": value.fold})
    if kind is datetime.datetime:
        return operation("datetime.combine", value.date(), value.timetz())
    return _object_tree(value)


def _array_tree(array: Any) -> Tree:
    items = items_of(array)
    data = to_tree(items) if array.dtype.kind == "U" or json_fault(items) else ["value", items]
    tree = ["new", ["class", "numpy:array"], ["[]", data, to_tree(array.dtype.str)], ["{}"]]
    return tree if type(array).__name__ == "ndarray" else ["getitem", tree, to_tree(())]


def _object_tree(value: Any) -> Tree:
    kind: Any = type(value)
    if value is ...:
        return ["..."]
    if isinstance(value, type):
        return _class_tree(value)
    if isinstance(value, types.UnionType):
        return hint_tree(value)
    if isinstance(value, enum.Enum):
        return operation("new", kind, [value.value], {})
    if isinstance(value, tuple) and hasattr(kind, "_fields"):
        return operation("new", kind, list(value), {})
    if kind in (collections.OrderedDict, collections.Counter):
        return operation("new", kind, [dict(value)], {})
    if kind.__module__.startswith("pandas") and kind.__name__ in ("Timestamp", "Timedelta"):
        return _pandas_tree(value)
    if is_pydantic(kind):
        return operation("model", kind, value.__getstate__())
    if is_model(kind):
        return operation("dataclass", kind, _attributes(value))
    raise ValueError(f"a value of type {kind.__name__} can't be stored in a workflow")


def _pandas_tree(time: Any) -> Tree:
    """Goes through NumPy, which keeps the unit. A moment in NumPy is in UTC."""
    kind = ["class", f"pandas:{type(time).__name__}"]
    if (zone := getattr(time, "tzinfo", None)) is None:
        return ["new", kind, to_tree([time.to_numpy()]), ["{}"]]
    in_utc = ["new", kind, to_tree([time.to_numpy()]), to_tree({"tz": "UTC"})]
    zone = getattr(zone, "zone", None) or zone  # pandas 2 uses pytz, and looks names up there.
    return ["method", in_utc, to_tree("astimezone"), to_tree([zone]), ["{}"]]


def _attributes(value: Any) -> dict[str, Any]:
    names = [field.name for field in dataclasses.fields(value) if hasattr(value, field.name)]
    return {name: getattr(value, name) for name in names} | getattr(value, "__dict__", {})


def _class_tree(kind: type) -> Tree:
    # Python 3.13 defines paths in a private module, which other versions lack.
    module = "types" if kind is types.NoneType else kind.__module__
    module = "pathlib" if module == "pathlib._local" else module
    found: Any = sys.modules.get(module)
    for name in kind.__qualname__.split("."):
        found = getattr(found, name, None)
    if found is not kind:
        raise ValueError(f"the class {kind.__name__} must be at the top level of a module")
    return ["class", f"{module}:{kind.__qualname__}"]


def hint_tree(hint: Any) -> Tree:
    """Returns the expression for as much of an annotation as `converter` needs."""
    kind, inner = parts(hint)
    if kind in UNIONS:
        return functools.reduce(lambda left, right: ["or_", left, right], map(hint_tree, inner))
    if inner and converter(hint) and not is_model(kind):
        return ["getitem", to_tree(kind), ["tuple", ["[]", *map(hint_tree, inner)]]]
    return to_tree(kind if isinstance(kind, type) or kind is ... else object)


def with_main_as(tree: Tree, module: str) -> Tree:
    """Returns `tree` with the name under which workers import the running script."""
    match tree:
        case ["value", _]:
            return tree
        case ["class", name] if name.startswith("__main__:"):
            return ["class", module + name.removeprefix("__main__")]
    return [with_main_as(part, module) if isinstance(part, list) else part for part in tree]


def values_in(value: object) -> Iterator[Any]:
    """Yields a value and everything that it contains, but not the keys of dicts."""
    todo: list[Any] = [value]
    seen = set[int]()
    while todo:
        each = todo.pop()
        yield each
        if type(each) in _SCALARS or id(each) in seen:
            continue
        seen.add(id(each))
        if isinstance(each, dict):
            todo += each.values()
        elif isinstance(each, list | tuple | type({}.values())):
            todo += each
        elif isinstance(each, slice):
            todo += [each.start, each.stop, each.step]
        elif dataclasses.is_dataclass(type(each)):
            todo += _attributes(each).values()


def placeholders_in(value: object) -> list[Reference]:
    return [each for each in values_in(value) if isinstance(each, Reference)]
