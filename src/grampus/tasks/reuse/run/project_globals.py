"""Finds out whether a step has changed the globals of the project's modules.

It looks into containers, and into the project's own functions, classes and objects. It runs none of
their code, and of other objects it only looks into arrays and random generators.
"""

from __future__ import annotations

import gc
import random
import sys
import zlib
from collections import deque
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from functools import _lru_cache_wrapper
from itertools import chain, count, islice
from types import CellType, FunctionType, ModuleType, SimpleNamespace
from typing import Any, NamedTuple

#: How many objects are compared for each global. Of the others, only their number is.
_MAX_OBJECTS = 1_000
_MAX_BYTES = 1 << 20
_SCALARS = (str, bytes, int, float, bool)
_CONTAINERS = (dict, list, tuple, set, frozenset, deque, bytearray)


class _State(NamedTuple):
    #: The plain data, and the identity of all that it contains.
    data: list[object]
    #: How often each of its caches was filled.
    caches: list[object]
    has_destructor: bool
    is_class: bool = False


_UNSET = _State([], [], False)


class Changes(NamedTuple):
    #: Why the process can't run another step, or "".
    reason: str
    has_cached: bool


class ProjectGlobals:
    def __init__(self) -> None:
        self._modules: dict[str, ModuleType] = {}
        self._states: dict[str, _State] = {}

    def add(self, modules: Mapping[str, ModuleType]) -> None:
        """Takes modules that have just been imported."""
        self._modules |= modules
        self._states |= self._read(modules)

    def compare(self) -> Changes:
        """Returns what has changed since the import, or since the last call."""
        before, self._states = self._states, self._read(self._modules)
        has_cached = False
        for name in before | self._states:
            old, new = before.get(name, _UNSET), self._states.get(name, _UNSET)
            if old is _UNSET and new.is_class:
                continue  # Libraries put generated classes there, so that `pickle` finds them.
            if new.has_destructor:
                return Changes(f"the global {name} holds an object with `__del__`", True)
            if old.data != new.data:
                return Changes(f"it changed the global {name}", True)
            has_cached |= old.caches != new.caches
        return Changes("", has_cached)

    def _read(self, modules: Mapping[str, ModuleType]) -> dict[str, _State]:
        return {
            f"{module_name}.{name}": _state_of(value, self._modules)
            for module_name, module in modules.items()
            for name, value in list(vars(module).items())
            if not name.startswith("__") and value is not None and type(value) is not ModuleType
        }


def _state_of(top: object, modules: Collection[str]) -> _State:
    data: list[object] = []
    caches: list[object] = []
    has_destructor, seen = False, set[int]()
    todo: list[Any] = [top]
    for value in todo:
        kind = type(value)
        if kind in _SCALARS:
            data.append(value)
            continue
        if id(value) in seen:
            continue
        seen.add(id(value))
        is_own = kind.__module__ in modules
        has_destructor |= is_own and any("__del__" in vars(base) for base in kind.__mro__)
        parts: list[object] = []
        if kind is _lru_cache_wrapper:
            if getattr(value, "__module__", None) in modules:
                caches.append(value.cache_info().misses)
        elif issubclass(kind, _CONTAINERS):
            base: Any = next(each for each in _CONTAINERS if issubclass(kind, each))
            data.append(base.__len__(value))
            items = chain.from_iterable(dict.items(value)) if base is dict else base.__iter__(value)
            parts = list(islice(items, _MAX_OBJECTS - len(todo)))
        elif issubclass(kind, type | FunctionType):
            parts = list(_parts_of_definition(value)) if value.__module__ in modules else []
        elif is_own or kind in (CellType, SimpleNamespace, staticmethod, classmethod):
            if kind.__dictoffset__:
                object.__getattribute__(value, "__dict__")  # Python makes it on first use.
            parts = gc.get_referents(value)
        else:
            data += id(value), _content_of(value)
        todo += parts[: _MAX_OBJECTS - len(todo)]
    return _State(data, caches, has_destructor, issubclass(type(top), type))


def _content_of(value: Any) -> object:
    kind, numpy = type(value), sys.modules.get("numpy.random")
    if kind is count:
        return repr(value)
    if kind is random.Random:
        return value.getstate()
    if numpy is not None and kind in (numpy.Generator, numpy.RandomState):
        return repr(value._bit_generator.state)
    with suppress(BufferError, TypeError, ValueError), memoryview(value) as view:
        return zlib.crc32(view.cast("B")[:_MAX_BYTES])
    return None


def _parts_of_definition(value: type | FunctionType) -> Iterator[object]:
    """Python and `enum` keep their own records in attributes whose names end with `_`."""
    yield from (part for name, part in vars(value).items() if not name.endswith("_"))
    if isinstance(value, FunctionType):
        yield from (value.__defaults__, value.__kwdefaults__, value.__closure__)
