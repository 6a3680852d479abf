"""Finds out whether a call has overwritten a part of a value that another task uses too.

The call's source doesn't show a write, because the value comes from a function, or goes to one.
A new entry may as well be that of a cache, so it only counts if the use is certain and names it.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from itertools import islice
from typing import Any

from grampus.domain.values.later_use import LaterUse
from grampus.tasks.changes.fingerprint import Fingerprint
from grampus.tasks.changes.globals import namespace_of
from grampus.tasks.changes.objects import (
    SCALARS,
    best_effort,
    follow,
    is_memoized,
    is_plain_data,
    is_printed,
    is_table,
    parts_of,
)

_MAX_ENTRIES, _MAX_RESULTS = 2_000, 20
#: A table gets this fraction of the limits of a checksum.
_TABLE_SHARES = 100


class WatchedEntries:
    """Watches a global, or the results of a cached function."""

    def __init__(self, use: LaterUse, function: object) -> None:
        self.use = use
        self._global: Any = None
        #: Each value, with the entries that it had at first.
        self._before: list[tuple[object, dict[object, object]]] = []
        with best_effort:
            self._global = namespace_of(str(use.path[1]), function)[str(use.path[2])]
            if is_memoized(self._global):
                from grampus.tasks.shared_state.cached_calls import cached_values

                for value in cached_values(self._global):
                    self._add(value)
            else:
                self._add(self._global)

    def _add(self, value: object) -> None:
        if is_plain_data(value) and len(self._before) < _MAX_RESULTS:
            self._before.append((value, _entries_of(follow(value, self.use.part))))

    def describe_change(self, result: object) -> str:
        with best_effort:
            for value, before in self._before:
                now = _entries_of(follow(value, self.use.part))
                is_added = self.use.is_certain and () in now and () not in before
                if is_added or any(now.get(path, old) != old for path, old in before.items()):
                    return self.use.user
        return ""

    @contextmanager
    def listening(self) -> Iterator[None]:
        """A run's shared process reports each new result before the task can change it."""
        module = sys.modules.get("grampus.tasks.shared_state.process_watch")
        watch = getattr(module, "current", None)
        listeners = [] if watch is None else watch.calls.listeners
        listeners.append(self)
        try:
            yield
        finally:
            listeners.remove(self)

    def filling(self, cache: Any) -> AbstractContextManager[object]:
        return nullcontext()

    @best_effort
    def on_result(self, cache: Any, value: object) -> None:
        if cache is self._global:
            self._add(value)

    def on_clear(self, cache: Any) -> None:
        if cache is self._global:
            self._before.clear()


def _entries_of(top: object) -> dict[object, object]:
    """Returns the first scalars and tables in a value by their paths. None is no entry yet."""
    entries: dict[object, object] = {}
    todo: list[tuple[tuple[object, ...], Any]] = [((), top)]
    for path, value in todo:
        kind: Any = type(value)
        if is_table(value):
            entries[path] = Fingerprint(value, _TABLE_SHARES).checksum
        elif is_plain_data(value):
            parts = islice(parts_of(value), max(_MAX_ENTRIES - len(todo), 0))
            todo += [((*path, step), part) for step, part in parts]
        elif value is not None and (kind in SCALARS or is_printed(kind)):
            entries[path] = value if kind in (str, bytes, int) else str(value)
    return entries
