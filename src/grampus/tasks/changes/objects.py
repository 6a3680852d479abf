"""Looks into values without running their code."""

from __future__ import annotations

import datetime
import os
import random
import sys
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from contextlib import ContextDecorator, suppress
from enum import Enum
from functools import cached_property, lru_cache
from itertools import islice
from numbers import Number
from pathlib import PurePath
from types import MemberDescriptorType
from typing import Any

from grampus.domain.values.later_use import EACH, LENGTH, Steps

SCALARS = frozenset({
    type(None), bool, int, float, complex, str, bytes, range,
    datetime.date, datetime.datetime, datetime.time, datetime.timedelta,
})  # fmt: skip
MISSING = object()
_MAX_WALKED = 2_000
_NOT_THE_USERS = (os.path.dirname(os.__file__) + os.sep, __file__.rpartition("tasks")[0], "<")
_RECORDS = ("SimpleNamespace", "Namespace", "UserDict", "UserList", "ChainMap")
_DECLARED_FIELDS = ("__dataclass_fields__", "__pydantic_fields__", "__attrs_attrs__")
#: Immutable classes of modules that aren't imported here.
_PRINTED = ("UUID", "Timestamp", "Timedelta", "bool", "datetime64")
_SIZED = {("pandas", "NDFrame"), ("numpy", "ndarray")}
_GENERATORS = {("numpy", "Generator"), ("numpy", "RandomState"), ("torch", "Generator")}


class _BestEffort(suppress, ContextDecorator):
    """Gives up a check that meets an odd object or deeply nested code, rather than fail the run."""


best_effort = _BestEffort(Exception)


def is_users_file(file: object) -> bool:
    if not isinstance(file, str) or file.startswith(_NOT_THE_USERS):
        return False
    return "site-packages" not in file and "dist-packages" not in file


@lru_cache(maxsize=1024)
def lineage(kind: Any) -> frozenset[tuple[str, str]]:
    """Returns the library and the name of a class and its bases."""
    return frozenset((str(b.__module__).partition(".")[0], b.__name__) for b in kind.__mro__)


def is_generator(value: object) -> bool:
    """Returns True for a generator of random numbers that has a state."""
    kind: Any = type(value)
    return kind is random.Random or not _GENERATORS.isdisjoint(lineage(kind))


@lru_cache(maxsize=1024)
def is_printed(kind: Any) -> bool:
    """Returns True if the text of an instance says all about it."""
    return issubclass(kind, PurePath | Enum | Number | str) or kind.__name__ in _PRINTED


def without_empty(value: defaultdict[Any, Any]) -> dict[Any, Any]:
    """Leaves out the keys that may only have been read."""
    return {key: each for key, each in value.items() if not _is_empty(each)}


def _is_empty(value: object) -> bool:
    if type(value) is defaultdict:
        return all(map(_is_empty, value.values()))
    return type(value) in (int, float, str, list, set, dict) and not value


@lru_cache(maxsize=1024)
def is_record(kind: Any) -> bool:
    """Returns True if the attributes of an instance are data, not the internals of a library."""
    if issubclass(kind, Enum | type) or ("unittest", "NonCallableMock") in lineage(kind):
        return False
    if any(hasattr(kind, name) for name in _DECLARED_FIELDS) or kind.__name__ in _RECORDS:
        return True
    module = sys.modules.get(kind.__module__)
    return module is None or is_users_file(getattr(module, "__file__", None))


def is_memoized(value: object) -> bool:
    return type(value).__name__ == "_lru_cache_wrapper"


def is_table(value: object) -> bool:
    kind: Any = type(value)
    return not _SIZED.isdisjoint(lineage(kind))


def is_plain_data(value: object) -> bool:
    """Returns True for a value that, unlike a client or a model, doesn't change by being used."""
    kind: Any = type(value)
    has_fields = any(hasattr(kind, name) for name in _DECLARED_FIELDS) or kind.__name__ in _RECORDS
    return kind in (dict, list, tuple) or has_fields or is_table(value)


def attributes_of(value: object) -> dict[str, Any]:
    """Returns the attributes of an object, without those that only cache something."""
    kind: Any = type(value)
    found = dict(vars(value)) if kind.__dictoffset__ else {}
    for name, slot in _slots(kind):
        try:
            found[name] = slot.__get__(value)
        except AttributeError:
            continue
    return {name: each for name, each in found.items() if not _is_cache(kind, str(name))}


@lru_cache(maxsize=1024)
def _slots(kind: Any) -> list[tuple[str, MemberDescriptorType]]:
    members = (item for base in kind.__mro__ for item in vars(base).items())
    return [(name, each) for name, each in members if type(each) is MemberDescriptorType]


@lru_cache(maxsize=4096)
def _is_cache(kind: Any, name: str) -> bool:
    if name.startswith("__") or isinstance(getattr(kind, name, None), cached_property):
        return True
    if not {"cache", "cached", "memo"}.isdisjoint(name.lower().split("_")):
        return True
    # A getter that mentions `_total` and assigns attributes computes it on first use.
    public = name.lstrip("_")
    getter = getattr(kind, public, None) or getattr(kind, f"get_{public}", None)
    code = getattr(getattr(getter, "fget", getter), "__code__", None)
    if code is None or code.co_argcount != 1:
        return False
    import dis

    return any(i.opname == "STORE_ATTR" and i.argval == name for i in dis.get_instructions(code))


def parts_of(value: Any) -> Iterable[tuple[Any, Any]]:
    """Returns the parts of a container or record, each with the step that leads to it."""
    kind: Any = type(value)
    if issubclass(kind, dict):
        return dict.items(value)
    if issubclass(kind, list | tuple | deque | set | frozenset):
        return enumerate(value)
    return attributes_of(value).items() if is_record(kind) else ()


def walk(value: object) -> Iterator[tuple[Steps, Any]]:
    """Yields a value and the first objects in it with their paths, from the outside in."""
    found: list[tuple[Steps, Any]] = [((), value)]
    seen = set[int]()
    for path, each in found:
        if type(each) not in SCALARS and id(each) not in seen:
            seen.add(id(each))
            yield path, each
            # Half of the room is left for the objects beside this one.
            for step, part in islice(parts_of(each), (_MAX_WALKED - len(found)) // 2):
                found.append(((*path, step if _is_step(step) else EACH), part))


def _is_step(key: object) -> bool:
    return (type(key) is str and key.isprintable()) or (type(key) is int and abs(key) < 2**63)


def part_at(value: Any, step: str | int) -> Any:
    """Returns a part, or MISSING. Raises LookupError if only the value's own code could tell."""
    kind: Any = type(value)
    if step == LENGTH:
        if issubclass(kind, dict | list | tuple | set) or not _SIZED.isdisjoint(lineage(kind)):
            return len(value)
    elif step == EACH:
        pass
    elif issubclass(kind, dict):
        return dict.get(value, step, MISSING)
    elif issubclass(kind, list | tuple) and isinstance(step, int):
        return value[step] if -len(value) <= step < len(value) else MISSING
    elif issubclass(kind, tuple) and step in getattr(kind, "_fields", ()):
        return getattr(value, str(step))
    elif ("pandas", "DataFrame") in lineage(kind) and step in value.columns:
        return value[step]
    elif ("pandas", "DataFrame") in lineage(kind) and step in ("shape", "columns", "empty"):
        return getattr(value, str(step))
    elif step in ("shape", "size", "dtype") and ("numpy", "ndarray") in lineage(kind):
        return str(value.dtype) if step == "dtype" else getattr(value, str(step))
    elif issubclass(kind, PurePath) and step in ("name", "stem", "suffix", "parts"):
        return getattr(value, str(step))
    elif is_record(kind):
        return attributes_of(value)[str(step)]
    elif hasattr(kind, "get_params") and not hasattr(kind, str(step)) and kind.__dictoffset__:
        return vars(value).get(step, MISSING)  # Such as an estimator's `max_depth`.
    raise LookupError(step)


def follow(value: Any, steps: Steps) -> Any:
    """Follows the steps as far as possible."""
    for step in steps:
        try:
            value = part_at(value, step)
        except LookupError:
            break
    return value
