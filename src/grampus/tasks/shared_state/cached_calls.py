"""Wraps `functools.lru_cache`, to report the calls that fill the project's caches."""

from __future__ import annotations

import functools
import gc
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, suppress
from dataclasses import dataclass
from itertools import takewhile
from types import FrameType, FunctionType
from typing import Any, Protocol
from weakref import WeakKeyDictionary, WeakSet, ref

from grampus.tasks.shared_state.origin import is_within

#: How many calls of a cached function are observed like an import, which takes milliseconds.
OBSERVED_CALLS = 8
#: After so many new starts, a cache is emptied after every element, which is cheaper.
_MAX_STARTS = 4


class CacheListener(Protocol):
    def filling(self, cache: Any) -> AbstractContextManager[object]:
        """Surrounds each of the first calls that the cache has no result for."""

    def on_result(self, cache: Any, value: object) -> None:
        """Gets every new result, just before the cache stores it."""

    def on_clear(self, cache: Any) -> None:
        """Called just before the cache forgets its results, and how often they were used."""


@dataclass(slots=True)
class _Filling:
    """How one cache gets its results."""

    #: By name and line, because a function may define a cached one anew in each call.
    definition: tuple[str, int]
    starts: int = 0
    is_unobserved: bool = False
    has_imported_results: bool = False


class CachedCalls:
    """Make it once, before the project in `folder` is imported."""

    def __init__(
        self,
        folder: str,
        is_importing: Callable[[], bool] = lambda: False,
        is_repeated: Callable[[], bool] = lambda: False,
    ) -> None:
        """`is_repeated` says whether each step or element runs the current code for itself."""
        self._folder, self._is_importing, self._is_repeated = folder, is_importing, is_repeated
        self.listeners: list[CacheListener] = []
        #: Each with the name of the project's module that it belongs to.
        self.caches = WeakKeyDictionary[Any, str]()
        #: The caches with a result whose call wasn't observed.
        self.unobserved = WeakSet[Any]()
        #: The caches that have to start over after each element.
        self.of_one_element: set[ref[Any]] = set()
        self._fillings = WeakKeyDictionary[Any, _Filling]()
        self._observed_calls = Counter[tuple[str, int]]()
        original: Any = functools.lru_cache

        @functools.wraps(original)
        def lru_cache(maxsize: Any = 128, typed: bool = False) -> Any:
            if callable(maxsize):
                return lru_cache(128, typed)(maxsize)
            return functools.partial(self._make_cache, original(maxsize, typed))

        functools.lru_cache = lru_cache

    def running_unobserved(self) -> list[Any]:
        """Returns those whose function this thread is in."""
        found: set[Any] = set()
        frame: FrameType | None = sys._getframe()
        while frame is not None:
            if frame.f_code.co_name == "fill" and frame.f_globals is globals():
                found.add(frame.f_locals["own_cache"]())
            frame = frame.f_back
        return [cache for cache in found if cache in self.unobserved]

    def start_over(self, cache: Any) -> None:
        """Empties a cache, as in a new process, unless that would begin with results in it."""
        if not (filling := self._fillings[cache]).has_imported_results:
            _Clear(ref(cache), self.listeners)()
            self.unobserved.discard(cache)
            filling.is_unobserved = False
            filling.starts += 1
            if filling.starts < _MAX_STARTS:
                self._observed_calls[filling.definition] = 0
            else:
                self.of_one_element.add(ref(cache))

    def _find_module(self, function: Any, caller: FrameType) -> str | None:
        """Returns None for a library's cache, and for a local one. The project may cache a
        library's function too, such as the wrapper of a decorator."""
        while caller.f_globals.get("__name__") in (__name__, "functools") and caller.f_back:
            caller = caller.f_back
        if self._is_repeated() and caller.f_code.co_name != "<module>":
            return None  # Keeping it in a global or a cached result would count as a change.
        if type(function) is FunctionType and is_within(
            function.__code__.co_filename, self._folder
        ):
            return str(function.__module__)
        is_own = callable(function) and is_within(caller.f_code.co_filename, self._folder)
        return str(caller.f_globals.get("__name__")) if is_own else None

    def _make_cache(self, decorate: Callable[[Any], Any], function: Any) -> Any:
        if (module := self._find_module(function, sys._getframe())) is None:
            return decorate(function)
        line = function.__code__.co_firstlineno if type(function) is FunctionType else 0
        filling, allowance = _Filling((name_of(function), line)), _RecursionAllowance()
        depth, deepest, is_observed = 0, 1, False

        def fill(*args: Any, **kwargs: Any) -> Any:
            nonlocal depth, deepest, is_observed
            depth += 1
            if depth > deepest:  # These frames must not count against a recursive function.
                deepest = depth
                allowance.add_frame()
            observers = None
            try:
                if filling.is_unobserved or is_observed:
                    pass  # An earlier call or an outer one covers this call too.
                elif self._is_importing():
                    filling.has_imported_results = True
                elif self._observed_calls[filling.definition] >= OBSERVED_CALLS:
                    self.unobserved.add(own_cache())
                    filling.is_unobserved = True
                else:
                    self._observed_calls[filling.definition] += 1
                    filling.has_imported_results &= own_cache().cache_info().currsize > 0
                    # Not `with`: it would assign to an exception, which may be frozen.
                    observers, is_observed = ExitStack(), True
                    for listener in self.listeners:
                        observers.enter_context(listener.filling(own_cache()))
                # In Python 3.11, a call with `*` uses the C stack, which deep recursion overflows.
                match None if kwargs else args:
                    case (first,):
                        value = function(first)
                    case (first, second):
                        value = function(first, second)
                    case (first, second, third):
                        value = function(first, second, third)
                    case _:
                        value = function(*args, **kwargs)
            finally:
                depth -= 1
                if not depth and deepest > 1:
                    deepest = 1
                    allowance.end()
                if observers is not None:
                    is_observed = False
                    observers.close()
            for listener in self.listeners:
                listener.on_result(own_cache(), value)
            return value

        # Through a `partial`, the cache gets no name from `fill` if the function has none.
        cache = decorate(fill if type(function) is FunctionType else functools.partial(fill))
        own_cache: Any = ref(functools.update_wrapper(cache, function))
        clear = _Clear(own_cache, self.listeners)
        cache.__dict__ = _Attributes({"cache_clear": clear} | vars(cache))
        self.caches[cache], self._fillings[cache] = module, filling
        return cache


class _Clear:
    """Passes for the bound method `cache_clear`, but doesn't keep its cache alive."""

    def __init__(self, cache: ref[Any], listeners: list[CacheListener]) -> None:
        self._cache, self._listeners = cache, listeners
        self.__name__ = self.__qualname__ = "cache_clear"

    @property
    def __self__(self) -> Any:
        return self._cache()

    def __call__(self) -> None:
        if (cache := self._cache()) is not None:
            for listener in self._listeners:
                listener.on_clear(cache)
            type(cache).cache_clear(cache)

    def __reduce__(self) -> tuple[object, ...]:
        return getattr, (self._cache(), "cache_clear")


class _Attributes(dict[str, Any]):
    """Hides our `cache_clear` from `functools.wraps`, which would copy it over a wrapper's own."""

    def __iter__(self) -> Iterator[str]:
        return (name for name in super().__iter__() if name != "cache_clear")

    def keys(self) -> Any:
        return list(self)


class _RecursionAllowance:
    """Raises the recursion limit for a while. A high limit keeps values from being compared."""

    def __init__(self) -> None:
        self._added = self._before = 0

    def add_frame(self) -> None:
        if (limit := sys.getrecursionlimit()) < 2**31 - 1:
            self._before = self._before or limit
            self._added += 1
            sys.setrecursionlimit(limit + 1)

    def end(self) -> None:
        added, before, self._added, self._before = self._added, self._before, 0, 0
        # It can be lower if the function sets the limit by itself.
        if (limit := sys.getrecursionlimit() - added) >= before:
            with suppress(RecursionError):
                sys.setrecursionlimit(limit)


def name_of(function: Any) -> str:
    module = getattr(function, "__module__", "")
    return f"{module}.{getattr(function, '__qualname__', type(function).__name__)}"


def cached_values(cache: Any) -> list[object]:
    """Returns the results in an `lru_cache`. A bounded one also gives its keys and the types of its
    entries."""
    info, parts = cache.cache_info(), gc.get_referents(cache)
    tables = [part for part in parts if type(part) is dict and part is not vars(cache)]
    if not info.currsize or not tables:
        return []
    table = tables[-1]  # A bounded cache lists its entries first.
    if info.maxsize is None:
        return list(table.values())
    return list(takewhile(lambda part: part is not table, parts))
