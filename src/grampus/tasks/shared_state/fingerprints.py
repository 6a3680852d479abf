"""Computes a checksum of what `pickle` would save of an object, which leaves out its caches."""

from __future__ import annotations

import _thread
import copyreg
import os
import pickle
import random
import sys
import warnings
import zlib
from collections.abc import Mapping
from contextlib import nullcontext
from functools import lru_cache
from types import BuiltinFunctionType, FunctionType, MethodType, ModuleType
from typing import Any

MAX_BYTES = 1 << 30
MAX_OBJECTS = 200_000
#: With a higher limit, a long chain of objects would overflow the stack of Python 3.11's pickler.
MAX_RECURSION = 10_000
_LOCKS = (_thread.LockType, _thread.RLock)
_BY_IDENTITY = (type, FunctionType, BuiltinFunctionType, MethodType, ModuleType, type(os.environ))


class TooLargeError(Exception):
    """Comparing a value after every step would take too long."""


def fingerprint(value: object) -> int | None:
    """Returns None if it can't be pickled, as when it holds a lock or a connection."""
    if sys.getrecursionlimit() > MAX_RECURSION:
        raise TooLargeError
    checksum = _Checksum()
    try:
        # `catch_warnings` isn't safe with threads.
        with nullcontext() if _thread._count() else warnings.catch_warnings(action="ignore"):
            _Pickler(checksum).dump(value)
    except TooLargeError:
        raise
    except Exception:
        return None
    return checksum.value


class _Checksum:
    def __init__(self) -> None:
        self.value = self._size = 0

    def write(self, data: Any) -> None:
        view = pickle.PickleBuffer(data).raw()
        self._size += len(view)
        if self._size > MAX_BYTES:
            raise TooLargeError
        self.value = zlib.crc32(view, self.value)


class _Pickler(pickle.Pickler):
    def __init__(self, checksum: _Checksum) -> None:
        super().__init__(checksum, protocol=5, buffer_callback=checksum.write)
        self.fast = True  # A memo would keep every temporary copy alive.
        numpy = getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None)
        #: By identity: an object's number, and the object. Global generators are reset anyway.
        self._seen = {id(each): (0, each) for each in (vars(random)["_inst"], numpy)}

    def reducer_override(self, value: Any) -> Any:
        kind: Any = type(value)
        if value is int:
            return NotImplemented
        if issubclass(kind, _BY_IDENTITY):
            return int, (str(getattr(value, "__qualname__", "")),)
        if _is_proxy(kind):
            return int, ()
        if id(value) in self._seen:
            return int, (self._seen[id(value)][0],)
        if len(self._seen) > MAX_OBJECTS:
            raise TooLargeError
        self._seen[id(value)] = len(self._seen), value
        if (view := _view_of(value)) is not None:
            return int, (view.format, view.shape, pickle.PickleBuffer(view))
        if kind in copyreg.dispatch_table:
            return NotImplemented
        if _may_be_lazy(kind):
            return int, (), _without_caches(_without_locks(object.__getstate__(value)), kind)
        parts = value.__reduce_ex__(5)
        if isinstance(parts, str) and (tables := _tables_of_decorator(value)):
            return int, (), tables
        if isinstance(parts, str) or len(parts) < 3:
            return parts
        return *parts[:2], _without_caches(parts[2], kind), *parts[3:]


def _tables_of_decorator(value: object) -> dict[str, object]:
    """A decorator's object may be pickled by name, although it keeps your function's results."""
    attributes = getattr(value, "__dict__", {})
    if "__wrapped__" not in attributes:
        return {}
    public = {name: x for name, x in attributes.items() if not name.startswith("_")}
    return {name: x for name, x in public.items() if issubclass(type(x), Mapping)}


def _without_locks(state: object) -> object:
    """Of a collection with a lock, only its items count, and not when it was last used."""
    if type(state) is not dict or not any(type(part) in _LOCKS for part in state.values()):
        return state
    return {name: x for name, x in state.items() if issubclass(type(x), dict | list | set)}


def _view_of(value: Any) -> memoryview | None:
    """Returns the memory of an array that `pickle` would copy, although it may be a huge file."""
    try:
        view = memoryview(value)
    except (BufferError, TypeError, ValueError):
        return None
    if view.nbytes > MAX_BYTES:
        raise TooLargeError
    is_plain = view.contiguous and view.nbytes > 1 << 20 and "O" not in view.format
    return view if is_plain and not is_cut_off(view) else None


def is_mmap(value: object) -> bool:
    module = sys.modules.get("mmap")
    return module is not None and issubclass(type(value), module.mmap)


def is_cut_off(view: memoryview) -> bool:
    """Returns True for an `mmap` whose file has shrunk. Reading its end would kill the process,
    while the kernel only reports an error."""
    if not is_mmap(view.obj):
        return False
    reader, writer = os.pipe()
    try:
        os.write(writer, view[-1:])
    except OSError:
        return True
    finally:
        os.close(reader)
        os.close(writer)
    return False


@lru_cache(maxsize=1_000)
def _may_be_lazy(kind: type) -> bool:
    """A collection's own `__getstate__` may fetch and keep its items, as a database query does."""
    has_items = hasattr(kind, "__array__") or issubclass(kind, dict | list | set)
    return hasattr(kind, "__iter__") and type(kind.__getstate__) is FunctionType and not has_items


@lru_cache(maxsize=1_000)
def _is_proxy(kind: type) -> bool:
    """Pickling an object that passes for another would make it load that one too early."""
    return any("__class__" in vars(base) for base in kind.__mro__[:-1])


@lru_cache(maxsize=1_000)
def cached_attributes(kind: type) -> frozenset[str]:
    """Returns those that work like `cached_property`, so that reading them stores them."""
    return frozenset(
        name
        for base in kind.__mro__
        for name, part in vars(base).items()
        if hasattr(type(part), "__get__")
        and not hasattr(type(part), "__set__")
        and type(part).__module__ != "builtins"
    )


def _without_caches(state: object, kind: Any) -> object:
    if type(state) is tuple:
        return tuple(_without_caches(part, kind) for part in state)
    if type(state) is not dict:
        return state
    cached = cached_attributes(kind)
    kept = {name: part for name, part in state.items() if name not in cached}
    # Some classes keep the values of their cached properties together.
    if type(kept.get("_cache")) is dict and all(hasattr(kind, str(x)) for x in kept["_cache"]):
        del kept["_cache"]
    if "__dict__" in kept:
        kept["__dict__"] = _without_caches(kept["__dict__"], kind)
    return kept or None
