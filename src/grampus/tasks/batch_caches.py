"""Compares the results of the project's cached functions and properties with how they were made."""

from __future__ import annotations

import sys
from _thread import _local
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import cached_property, wraps
from types import MemberDescriptorType, ModuleType
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary, WeakSet, ref

from grampus.tasks.shared_state.cached_calls import (
    OBSERVED_CALLS,
    CachedCalls,
    cached_values,
    name_of,
    oldest_entry,
)
from grampus.tasks.shared_state.cached_results import CachedResults, LimitedReader
from grampus.tasks.shared_state.fingerprints import cached_attributes
from grampus.tasks.shared_state.value_states import (
    TOO_LARGE,
    State,
    attributes_of,
    is_constant,
    state_of,
)

#: Surrounds code that the next elements won't repeat. Takes its description.
Observer = Callable[[str], AbstractContextManager[object]]
#: From this size on, a full cache is too slow to list for each new result. It is listed so many
#: times while it replaces all its entries.
_LARGE_CACHE, _LISTINGS = 512, 16
#: How many objects may fill their properties. For further ones, that counts as a change.
_MAX_OWNERS = 10_000


class _Computed(NamedTuple):
    name: str
    identity: int
    state: State


class _Owner(NamedTuple):
    get: Callable[[], object]
    #: By attribute.
    computed: dict[str, _Computed]


class _ProjectModules:
    """Contains the name of a module as soon as its import has begun."""

    def __init__(self, bundle: str | None) -> None:
        self._prefix = f"{bundle}/"

    def __contains__(self, name: object) -> bool:
        module = sys.modules.get(str(name))
        file = vars(module).get("__file__") if type(module) is ModuleType else None
        return str(file).startswith(self._prefix)


class BatchCaches:
    def __init__(
        self,
        bundle: str | None,
        observe_function: Observer,
        observe_property: Observer,
        note_unobserved: Callable[[str], None],
    ) -> None:
        self._modules = _ProjectModules(bundle)
        self._observe_function, self._observe_property = observe_function, observe_property
        self._note_unobserved = note_unobserved
        self._results = WeakKeyDictionary[Any, CachedResults]()
        #: The caches that this element has added to, and the hits of each one by the end of the
        #: first such element. Any further hit may pass something on.
        self._filled = WeakSet[Any]()
        self._own_hits = WeakKeyDictionary[Any, int]()
        #: What each large cache held a while ago, so that dropped results can still be compared.
        self._listed = WeakKeyDictionary[Any, list[object]]()
        #: The objects in globals and caches that have cached properties, by identity.
        self._owners: dict[int, _Owner] = {}
        self._observed_calls = Counter[str]()
        self._followed: set[object] = set()
        self._undo = ExitStack()
        #: The names of results that have changed, and of those that are too large to tell.
        self.changed: set[str] = set()
        self.too_large: set[str] = set()
        #: Their files, connections and other objects that can't be pickled, with those names.
        self.opaque: list[tuple[str, Any]] = []

    @contextmanager
    def watching(self, calls: CachedCalls) -> Iterator[None]:
        for cache in list(calls.caches):
            for value in cached_values(cache):
                self._results_of(cache).add(value)
                self._filled.add(cache)
        calls.listeners.append(self)
        try:
            yield
        finally:
            calls.listeners.remove(self)
            self._compare_all()

    def close(self) -> None:
        self._undo.close()

    def filling(self, cache: Any) -> AbstractContextManager[object]:
        return self._observe_function(f"the cached function {name_of(cache)}")

    def on_result(self, cache: Any, value: object) -> None:
        if is_constant(value) and cache not in self._results:
            return
        results = self._results_of(cache)
        if not results.is_empty and not self.changed and not self.too_large:
            info = cache.cache_info()
            if info.hits and info.currsize == info.maxsize:
                if info.maxsize < _LARGE_CACHE:
                    self._compare(cache, oldest_entry(cache))
                elif cache not in self._listed or not info.misses % (info.maxsize // _LISTINGS):
                    self._compare_dropped(cache)
                    self._listed[cache] = cached_values(cache)
                self.opaque.clear()  # A file closes when its cache drops it.
        results.add(value)
        self._filled.add(cache)

    def on_clear(self, cache: Any) -> None:
        hits = cache.cache_info().hits
        self._filled.discard(cache)
        if hits > self._own_hits.pop(cache, hits):
            self._compare_dropped(cache)
            self._compare(cache, cached_values(cache))
        self._listed.pop(cache, None)

    def end_turn(self) -> None:
        while self._filled:
            with suppress(KeyError):  # Another thread has dropped it.
                cache = self._filled.pop()
                self._own_hits.setdefault(cache, cache.cache_info().hits)

    def without_properties(self, value: Any) -> object:
        """Returns what counts of a global or a cached result. It leaves out what its cached
        properties compute from now on, which is compared by itself."""
        kind: Any = type(value)
        if issubclass(kind, _local):
            return dict(vars(value))
        has_attributes = kind.__dictoffset__ and not issubclass(kind, type)
        if (
            not has_attributes
            or kind.__module__ not in self._modules
            or not cached_attributes(kind)
        ):
            return value
        self._follow_properties(value)
        plain, owner = attributes_of(value).copy(), self._owners.get(id(value))
        for attribute, computed in list(owner.computed.items()) if owner else ():
            if attribute in plain and id(plain[attribute]) == computed.identity:
                del plain[attribute]
        return plain, list(_slots_and_items(value))

    def _follow_properties(self, owner: object) -> None:
        if (key := id(owner)) not in self._owners and len(self._owners) < _MAX_OWNERS:
            try:
                self._owners[key] = _Owner(ref(owner, lambda _: self._owners.pop(key, None)), {})
            except TypeError:  # A tuple has no weak references.
                self._owners[key] = _Owner(lambda: owner, {})
        for base in type(owner).__mro__:
            for part in list(vars(base).values()):
                if type(part) is cached_property and part not in self._followed:
                    self._follow(part)

    def _follow(self, cached: Any) -> None:
        compute, attribute, read = cached.func, cached.attrname, LimitedReader(self._read)

        @wraps(compute)
        def noting(owner: object) -> object:
            if (known := self._owners.get(id(owner))) is None:
                return compute(owner)
            name, observer = f"{name_of(type(owner))}.{attribute}", ExitStack()
            self._observed_calls[name] += 1
            if self._observed_calls[name] <= OBSERVED_CALLS:
                observer.enter_context(self._observe_property(f"the cached property {name}"))
            else:
                self._note_unobserved(f"the cached property {name}")
            try:  # Not `with`: it would assign to an exception, which may be frozen.
                value = compute(owner)
            finally:
                observer.close()
            known.computed[attribute] = _Computed(name, id(value), read(value))
            return value

        self._followed.add(cached)
        cached.func = noting
        self._undo.callback(setattr, cached, "func", compute)

    def _results_of(self, cache: Any) -> CachedResults:
        if (results := self._results.get(cache)) is None:
            results = self._results[cache] = CachedResults(self._read)
        return results

    def _read(self, value: object, name: str = "") -> State:
        """With a name, it also notes what the value holds that can't be pickled."""
        opaque: list[Any] = []
        plain = self.without_properties(value)
        state = state_of(plain, self._modules, opaque.append, self.without_properties)
        self.opaque += [(name, each) for each in opaque if name]
        return state

    def _compare_all(self) -> None:
        for cache, results in list(self._results.items()):
            if cache.cache_info().hits and not results.is_empty:
                self._compare_dropped(cache)
                self._compare(cache, cached_values(cache))
        for owner in self._owners.copy().values():
            self._compare_properties(owner)

    def _compare_dropped(self, cache: Any) -> None:
        if before := self._listed.pop(cache, None):
            kept = set(map(id, cached_values(cache)))
            self._compare(cache, [value for value in before if id(value) not in kept])

    def _compare_properties(self, owner: _Owner) -> None:
        attributes = attributes_of(owner.get()).copy()
        for attribute, (name, identity, old) in owner.computed.copy().items():
            if attribute in attributes and id(attributes[attribute]) == identity:
                self._compare_value(name, attributes[attribute], old)

    def _compare(self, cache: Any, values: Iterable[object]) -> None:
        name, results = f"{name_of(cache)}()", self._results[cache]
        if results.is_full:
            self.too_large.add(name)
        for value, old in results.with_states(values):
            self._compare_value(name, value, old)
            if owner := self._owners.get(id(value)):  # It may be gone by the end of the batch.
                self._compare_properties(owner)

    def _compare_value(self, name: str, value: object, old: State) -> None:
        if old is TOO_LARGE:
            self.too_large.add(name)
        elif self._read(value, name).data != old.data:
            self.changed.add(name)


def _slots_and_items(value: Any) -> Iterator[object]:
    for base in type(value).__mro__:
        if base is dict:
            yield from dict.items(value)
        elif base in (list, set, deque):
            yield from vars(base)["__iter__"](value)
        for name, slot in vars(base).items():
            if type(slot) is MemberDescriptorType:
                with suppress(AttributeError):  # It is empty.
                    yield name, slot.__get__(value)
