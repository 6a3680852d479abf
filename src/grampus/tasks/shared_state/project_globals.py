"""Finds out whether a step has changed the globals of the project's modules."""

from __future__ import annotations

import functools
import gc
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, nullcontext
from itertools import takewhile
from types import (
    FunctionType,
    ModuleType,
)
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary, WeakSet, ref

from grampus.tasks.shared_state.origin import is_within
from grampus.tasks.shared_state.value_states import TOO_LARGE, State, is_constant, state_of

_MAX_CACHED = 10_000
#: How many calls of a cached function are observed like an import, which takes milliseconds.
_OBSERVED_CALLS = 8
#: How long the results of one cache may take to read, in seconds of CPU time.
_MAX_CACHE_CHECK_S = 0.5
#: Takes the name of a cached function, and surrounds a call that fills its cache.
Observer = Callable[[str], AbstractContextManager[object]]


_UNSET = State([], [], "")


class Changes(NamedTuple):
    #: Why the process can't run another step, or "".
    reason: str
    has_cached: bool


class ProjectGlobals:
    def __init__(self) -> None:
        self._modules: dict[str, ModuleType] = {}
        self._states: dict[str, State] = {}
        #: For each `lru_cache`, by a value's identity and type: its state when it was cached.
        self._cached = WeakKeyDictionary[Any, dict[tuple[int, type], State]]()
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
        states: dict[tuple[int, type], State] = {}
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
            if len(states) <= _MAX_CACHED and not is_constant(value):
                modules = {*self._modules, function.__module__}
                began, has_time = time.thread_time(), spent <= _MAX_CACHE_CHECK_S
                states[id(value), type(value)] = state_of(value, modules) if has_time else TOO_LARGE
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
                new = old if old is TOO_LARGE else state_of(value, self._modules)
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
        return [name for name, state in self._states.items() if state is TOO_LARGE]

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
    ) -> dict[str, State]:
        values = {
            f"{module_name}.{name}": value
            for module_name, module in modules.items()
            for name, value in list(vars(module).items())
            if value is not None and not (name.startswith("__") and name.endswith("__"))
        }
        distinct = {id(value): name for name, value in values.items()}
        states = {
            key: state_of(values[name], self._modules, functools.partial(note_opaque, name))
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


def _may_appear(name: str, state: State) -> bool:
    """Imports add modules, and libraries add generated classes so that `pickle` finds them."""
    return state.is_module or (bool(state.class_name) and state.class_name in name)


def _describe_change(name: str, old: State, new: State) -> str:
    if new is TOO_LARGE:
        return f"{name} is too large to check for changes"
    if new.hazard:
        return f"{name} holds {new.hazard}"
    return f"it changed {name}" if (old.data, old.progress) != (new.data, new.progress) else ""
