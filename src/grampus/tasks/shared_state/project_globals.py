"""Finds out whether a step has changed the globals of the project's modules.

It looks into containers, and into the project's own functions, classes and objects. Other objects,
and the rest of a large value, are compared by their fingerprints.
"""

from __future__ import annotations

import functools
import gc
import io
import os
import random
import sys
import threading
import time
import zlib
from _queue import SimpleQueue
from _thread import _local
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, nullcontext
from contextvars import ContextVar
from enum import Flag
from functools import _lru_cache_wrapper
from itertools import chain, count, islice, takewhile
from types import (
    BuiltinMethodType,
    CellType,
    FunctionType,
    GeneratorType,
    MethodType,
    ModuleType,
    NoneType,
    SimpleNamespace,
)
from typing import Any, NamedTuple, cast
from weakref import WeakKeyDictionary, WeakSet, ref

from grampus.tasks.shared_state.fingerprints import (
    MAX_OBJECTS,
    TooLargeError,
    cached_attributes,
    fingerprint,
    is_cut_off,
    is_mmap,
)
from grampus.tasks.shared_state.origin import is_within

#: Beyond this many objects of a global, containers get a fingerprint, which is faster.
_MAX_LISTED = 1_000
#: The first items of a long container are still searched for caches and destructors.
_MAX_SAMPLE = 10
_MAX_CACHED = 10_000
#: How many calls of a cached function are observed like an import, which takes milliseconds.
_OBSERVED_CALLS = 8
#: How long the results of one cache may take to read, in seconds of CPU time.
_MAX_CACHE_CHECK_S = 0.5
_MAX_SQLITE_PAGES = 4_000
_SCALARS = (str, bytes, int, float, bool, NoneType)
_CONTAINERS = (dict, list, tuple, set, frozenset, deque)
#: Takes the name of a cached function, and surrounds a call that fills its cache.
Observer = Callable[[str], AbstractContextManager[object]]


class _State(NamedTuple):
    #: The plain data, and the identity of all that it contains.
    data: list[object]
    #: How often each of its caches was filled.
    caches: list[object]
    #: What it holds that can't be kept for another step, or "".
    hazard: str
    #: Counters and positions of files. Correct code changes them too, so they cause no warning.
    progress: tuple[object, ...] = ()
    is_module: bool = False
    class_name: str = ""


_UNSET = _State([], [], "")
_TOO_LARGE = _State([], [], "")


class Changes(NamedTuple):
    #: Why the process can't run another step, or "".
    reason: str
    has_cached: bool


class ProjectGlobals:
    def __init__(self) -> None:
        self._modules: dict[str, ModuleType] = {}
        self._states: dict[str, _State] = {}
        #: For each `lru_cache`, by a value's identity and type: its state when it was cached.
        self._cached = WeakKeyDictionary[Any, dict[tuple[int, type], _State]]()
        #: By name and line, because a function may define a cached one anew in each call.
        self._observed_calls = Counter[tuple[str, int]]()
        self._is_importing: Callable[[], bool] = lambda: False
        #: The caches with a result whose call wasn't observed.
        self._unobserved = WeakSet[Any]()

    def watch_caches(
        self,
        folder: str,
        observe: Observer = nullcontext,
        is_importing: Callable[[], bool] = lambda: False,
    ) -> None:
        """Wraps `lru_cache`, because the step that fills a cache may also change the value."""
        original: Any = functools.lru_cache
        self._is_importing = is_importing

        @functools.wraps(original)
        def lru_cache(maxsize: Any = 128, typed: bool = False) -> Any:
            if callable(maxsize):
                return lru_cache(128, typed)(maxsize)
            return functools.partial(self._make_cache, folder, observe, original(maxsize, typed))

        functools.lru_cache = lru_cache

    def _make_cache(
        self, folder: str, observe: Observer, decorate: Callable[[Any], Any], function: Any
    ) -> Any:
        if type(function) is not FunctionType or not is_within(
            function.__code__.co_filename, folder
        ):
            return decorate(function)
        states: dict[tuple[int, type], _State] = {}
        name = f"{function.__module__}.{function.__qualname__}"
        definition, calls = (name, function.__code__.co_firstlineno), self._observed_calls
        depth, deepest, spent, is_observed = 0, 1, 0.0, False

        def fill(*args: Any, **kwargs: Any) -> Any:
            nonlocal depth, deepest, spent, is_observed
            depth += 1
            if depth > deepest:  # These frames must not count against a recursive function.
                deepest = depth
                sys.setrecursionlimit(min(sys.getrecursionlimit() + 1, 2**31 - 1))
            observer = None
            try:
                if is_observed or self._is_importing():
                    pass  # That covers this call too.
                elif calls[definition] >= _OBSERVED_CALLS:
                    self._unobserved.add(own_cache())
                else:
                    calls[definition] += 1
                    # Not `with`: it would assign to an exception, which may be frozen.
                    observer, is_observed = ExitStack(), True
                    observer.enter_context(observe(name))
                value = function(*args, **kwargs)
            finally:
                depth -= 1
                if observer is not None:
                    is_observed = False
                    observer.close()
            if len(states) <= _MAX_CACHED and not _is_constant(value):
                modules = {*self._modules, function.__module__}
                began, has_time = time.thread_time(), spent <= _MAX_CACHE_CHECK_S
                states[id(value), type(value)] = (
                    _state_of(value, modules) if has_time else _TOO_LARGE
                )
                spent += time.thread_time() - began
            return value

        cache = functools.update_wrapper(decorate(fill), function)
        self._cached[cache], own_cache = states, ref(cache)
        return cache

    def _find_changed_cache(self) -> str:
        for cache, states in list(self._cached.items()):
            name = f"{cache.__module__}.{cache.__qualname__}"
            if cache in self._unobserved and cache.cache_info().currsize:
                return f"it filled the cache of {name} too often to check the effects of each call"
            if len(states) > _MAX_CACHED:
                return f"the cache of {name} is too large to check for changes"
            for value in cached_values(cache) if states else ():
                if (old := states.get((id(value), type(value)))) is None:
                    continue
                new = old if old is _TOO_LARGE else _state_of(value, self._modules)
                if reason := _describe_change(f"a cached result of {name}", old, new):
                    return reason
        return ""

    def imported(self) -> Iterator[object]:
        """Yields the modules and classes of libraries that the globals refer to."""
        for module in list(self._modules.values()):
            for value in list(vars(module).values()):
                is_module = type(value) is ModuleType
                if is_module or issubclass(type(value), type):
                    if (value.__name__ if is_module else value.__module__) not in self._modules:
                        yield value

    def add(self, modules: Mapping[str, ModuleType]) -> list[tuple[str, Any]]:
        """Takes modules that have just been imported. Returns their files, connections and other
        objects that can't be pickled, each with the name of its global."""
        opaque: list[tuple[str, Any]] = []
        self._modules |= modules
        self._states |= self._read(modules, lambda name, value: opaque.append((name, value)))
        return opaque

    def find_too_large(self) -> list[str]:
        """Returns the globals whose changes can't be seen."""
        return [name for name, state in self._states.items() if state is _TOO_LARGE]

    def compare(self) -> Changes:
        """Returns what has changed since the import, or since the last call."""
        before, self._states = self._states, self._read(self._modules)
        has_cached = False
        for name in before | self._states:
            old, new = before.get(name, _UNSET), self._states.get(name, _UNSET)
            if old is _UNSET and _may_appear(name, new):
                continue
            if reason := _describe_change(f"the global {name}", old, new):
                return Changes(reason, True)
            has_cached |= old.caches != new.caches
        return Changes(self._find_changed_cache(), has_cached)

    def find_changed(self) -> str:
        """Returns a global that is known to have changed since it was added, or ""."""
        before, now = self._states, self._read(self._modules)
        for name in before | now:
            old, new = before.get(name, _UNSET), now.get(name, _UNSET)
            if old.data != new.data and not (old is _UNSET and _may_appear(name, new)):
                return name
        return ""

    def _read(
        self,
        modules: Mapping[str, ModuleType],
        note_opaque: Callable[[str, Any], None] = lambda name, value: None,
    ) -> dict[str, _State]:
        values = {
            f"{module_name}.{name}": value
            for module_name, module in modules.items()
            for name, value in list(vars(module).items())
            if value is not None and not (name.startswith("__") and name.endswith("__"))
        }
        distinct = {id(value): name for name, value in values.items()}
        states = {
            key: _state_of(values[name], self._modules, functools.partial(note_opaque, name))
            for key, name in distinct.items()
        }
        return {name: states[id(value)] for name, value in values.items()}


def cached_values(cache: Any) -> list[object]:
    """Returns the results in an `lru_cache`. A bounded one also gives its keys."""
    info, parts = cache.cache_info(), gc.get_referents(cache)
    tables = [part for part in parts if type(part) is dict and part is not vars(cache)]
    if not info.currsize or not tables:
        return []
    table = tables[-1]  # A bounded cache lists its entries first.
    if info.maxsize is None:
        return list(table.values())
    return list(takewhile(lambda part: part is not table, parts))


def _may_appear(name: str, state: _State) -> bool:
    """Imports add modules, and libraries add generated classes so that `pickle` finds them."""
    return state.is_module or (bool(state.class_name) and state.class_name in name)


def _describe_change(name: str, old: _State, new: _State) -> str:
    if new is _TOO_LARGE:
        return f"{name} is too large to check for changes"
    if new.hazard:
        return f"{name} holds {new.hazard}"
    return f"it changed {name}" if (old.data, old.progress) != (new.data, new.progress) else ""


def _is_constant(value: Any) -> bool:
    """By convention, an object that is hashed by its value never changes."""
    if issubclass(type(value), tuple):
        return all(type(each) in _SCALARS for each in value)
    kind: Any = type(value)
    return value is None or (
        kind.__hash__ not in (None, object.__hash__) and not kind.__dictoffset__
    )


def _state_of(
    top: object, modules: Collection[str], note_opaque: Callable[[Any], None] = lambda value: None
) -> _State:
    try:
        return _walk(top, modules, note_opaque)
    except (TooLargeError, RuntimeError):  # The latter if a thread is changing it.
        return _TOO_LARGE


def _walk(top: object, modules: Collection[str], note_opaque: Callable[[Any], None]) -> _State:
    data: list[object] = []
    caches: list[object] = []
    progress: list[object] = []
    hazard, seen = "", set[int]()
    #: A library's decorator may attach the methods of its cache to a function.
    attached: set[int] = set()
    todo: list[Any] = [top]
    for value in todo:
        kind = type(value)
        if kind in _SCALARS:
            data += kind, value
            continue
        if id(value) in seen:
            continue
        seen.add(id(value))
        is_own = kind.__module__ in modules
        if is_own and any("__del__" in vars(base) for base in kind.__mro__):
            hazard = "an object with `__del__`"
        parts: list[object] = []
        if kind is ModuleType:
            data.append(id(value))
        elif kind is _lru_cache_wrapper:
            data.append(id(value))
            if getattr(value, "__module__", None) in modules:
                caches.append(value.cache_info().misses)
        elif issubclass(kind, _CONTAINERS):
            base: Any = next(each for each in _CONTAINERS if issubclass(kind, each))
            size = base.__len__(value)
            checksum = fingerprint(value) if len(todo) + size > _MAX_LISTED else None
            data += id(kind), size, checksum
            items = chain.from_iterable(dict.items(value)) if base is dict else base.__iter__(value)
            listed = MAX_OBJECTS if checksum is None else _MAX_SAMPLE * (size > _MAX_LISTED)
            parts = list(islice(items, listed))
            if is_own and kind.__dictoffset__:
                parts.append(object.__getattribute__(value, "__dict__"))
        elif kind is ContextVar:
            parts = [value.get(None)]
        elif issubclass(kind, type | FunctionType):
            data.append(id(value))
            parts = list(_parts_of_definition(value)) if value.__module__ in modules else []
            attached.update(map(id, parts))
        elif kind in (MethodType, BuiltinMethodType):
            data.append(id(value))
            if id(value) not in attached or type(value.__self__).__module__ in modules:
                parts = [value.__self__]
        elif kind is functools.partial:
            parts = [value.func, value.args, value.keywords]
        elif is_own and issubclass(kind, Flag):  # A member remembers the result of `~`.
            parts = [kind, {key: x for key, x in vars(value).items() if key != "_inverted_"}]
        elif is_own or kind in (CellType, SimpleNamespace, staticmethod, classmethod):
            if kind.__dictoffset__:
                object.__getattribute__(value, "__dict__")  # Python makes it on first use.
            parts = gc.get_referents(value)
            if issubclass(kind, random.Random):
                data.append(random.Random.getstate(value))
        elif str(kind.__module__).startswith("grampus."):
            data.append(id(value))
            parts = [vars(value).get("__wrapped__")] if kind.__dictoffset__ else []
        elif kind is SimpleQueue:
            parts = gc.get_referents(value)
        elif kind is threading.Event:
            data += id(value), value.is_set()
        elif kind is _local:
            parts = [vars(value)]
        elif kind is GeneratorType:
            data.append(value.gi_frame and value.gi_frame.f_lasti)
            parts = gc.get_referents(value)
        else:
            summary = repr(value) if kind is count else fingerprint(value)
            data += id(value), summary
            if summary is None or is_mmap(value):
                progress.append(_read_position(value))
                note_opaque(value)
            if summary is None:
                for name, part in _public_data(value):
                    compared = progress if type(part) in (int, float) else data
                    compared += name, fingerprint(part)
                data += _checksum_of_memory(value), read_known_state(value)
                hazard = hazard or describe_opaque(kind)
        todo += parts
        if len(todo) > MAX_OBJECTS:
            raise TooLargeError
    class_name = cast(type, top).__name__ if issubclass(type(top), type) else ""
    return _State(data, caches, hazard, tuple(progress), type(top) is ModuleType, class_name)


def _read_position(value: Any) -> object:
    """Returns how far a file has been read, or None for other objects."""
    try:
        is_file = issubclass(type(value), io.IOBase)
        if is_mmap(value) or (is_file and value.readable() and value.seekable()):
            return value.tell()
    except Exception as error:  # It is closed, or a loop is reading its lines.
        return type(error)
    return None


def _checksum_of_memory(value: Any) -> int | None:
    """Returns None unless the object offers memory that can be changed, as an `mmap` does."""
    try:
        with memoryview(value) as view:
            return None if view.readonly or is_cut_off(view) else zlib.crc32(view)
    except (BufferError, TypeError, ValueError):
        return None


def read_known_state(value: Any) -> tuple[object, object]:
    """Returns `(None, None)` unless the standard library tells us the state of the object."""
    return _lines_read(value), _sqlite_session(value)


def _lines_read(value: Any) -> object:
    """Returns how far a reader of `csv` has come, or None for other objects."""
    csv = sys.modules.get("csv")
    is_reader = csv and issubclass(type(value), (csv.DictReader, sys.modules["_csv"].Reader))
    return value.line_num if is_reader else None


def _sqlite_session(value: Any) -> object:
    """Returns what only this connection of `sqlite3` sees, or None for other objects."""
    sqlite = sys.modules.get("_sqlite3")
    if sqlite is None or not issubclass(type(value), sqlite.Connection):
        return None
    try:
        cursor = sqlite.Cursor(value)
        cursor.row_factory = None
        databases = cursor.execute("pragma database_list").fetchall()
        names = (os.fsdecode(name) for _, name, file in databases if not file)
        contents = {name: _sqlite_content(cursor, name) for name in names}
        return value.in_transaction, {name: x for name, x in contents.items() if x is not None}
    except Exception:  # It is closed, belongs to another thread, or its `text_factory` has failed.
        return None


def _sqlite_content(cursor: Any, database: str) -> int | None:
    """Returns None for an empty one. A large one isn't copied, so any write counts as a change."""
    if not cursor.execute(f'select 1 from "{database}".sqlite_master').fetchall():
        return None
    ((pages,),) = cursor.execute(f'pragma "{database}".page_count').fetchall()
    if pages > _MAX_SQLITE_PAGES or not hasattr(cursor.connection, "serialize"):
        return int(cursor.connection.total_changes)
    return zlib.crc32(cursor.connection.serialize(name=database))


def describe_opaque(kind: type) -> str:
    """Names an object that can't be pickled, if its protocol shows that using it changes it."""
    if hasattr(kind, "rollback") or hasattr(kind, "fetchone"):
        return "a database connection, whose session the next step would inherit"
    if hasattr(kind, "__next__") and not issubclass(kind, io.IOBase):
        return "an iterator that can't be checked for changes"
    return ""


def _public_data(value: object) -> Iterator[tuple[str, object]]:
    """Yields what can be compared of an object that can't be pickled, such as a queue."""
    kind: Any = type(value)
    attributes = object.__getattribute__(value, "__dict__") if kind.__dictoffset__ else {}
    for name, part in list(attributes.items()):
        is_public = not str(name).startswith("_") and name not in cached_attributes(kind)
        if is_public and type(part) in (*_SCALARS, *_CONTAINERS):
            yield name, part


def _parts_of_definition(value: type | FunctionType) -> Iterator[object]:
    """Python and `enum` keep their own records in attributes whose names begin and end with `_`."""
    for name, part in vars(value).items():
        if not (name.startswith("_") and name.endswith("_")):
            yield part
    if isinstance(value, FunctionType):
        yield from (value.__defaults__, value.__kwdefaults__, value.__closure__)
