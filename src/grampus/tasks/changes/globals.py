"""Finds out whether a call has changed a global, a variable or a generator that others rely on."""

from __future__ import annotations

import importlib
import os
from collections.abc import Mapping
from typing import Any

from grampus.domain.values.later_use import CONTEXT, REPEATS, LaterUse
from grampus.tasks.changes.fingerprint import Fingerprint
from grampus.tasks.changes.objects import (
    MISSING,
    SCALARS,
    best_effort,
    follow,
    is_printed,
    is_record,
)
from grampus.tasks.signatures.annotations import unwrapped

#: The latest run in this process, with each state of a generator from which one of its tasks drew.
_drawn: dict[str, set[str]] = {}


class WatchedGlobal:
    def __init__(self, use: LaterUse, function: object) -> None:
        self.use = use
        self._namespace: Mapping[str, Any] = {}
        with best_effort:
            self._namespace = namespace_of(str(use.path[1]), function)
        #: Holding the value keeps another object from getting its `id`.
        self._value = self._read()
        self._before = self._state_of(self._value)

    def describe_change(self, result: object) -> str:
        """Returns what is lost, or "" if nothing is."""
        if self._state_of(self._read()) == self._before:
            return ""
        if self.use.path[-1] == REPEATS and _is_first_draw(repr(self._before)):
            return ""
        return self.use.user

    def _read(self) -> Any:
        value = self._namespace.get(str(self.use.path[2]), MISSING)
        if self.use.path[-1] == CONTEXT:
            context = value()
            return context.prec, context.rounding
        return follow(dict(os.environ) if value is os.environ else value, self.use.part)

    def _state_of(self, value: Any) -> object:
        kind: Any = type(value)
        is_data = kind in SCALARS or issubclass(kind, dict | list | tuple | set)
        identity = None if is_data or is_printed(kind) or is_record(kind) else id(value)
        names = set(map(str, self.use.part))
        if issubclass(kind, type):
            value = {name: x for name, x in vars(value).items() if name in names or not names}
        found = Fingerprint(value, names=names)
        return identity, found.checksum, found.generators


def _is_first_draw(state: str) -> bool:
    """Two tasks that draw from the same state certainly get the same numbers."""
    run = os.environ.get("GRAMPUS_RUN", "")
    if run not in _drawn:
        _drawn.clear()
    earlier = _drawn.setdefault(run, set())
    is_first = not run or state not in earlier
    earlier.add(state)
    return is_first


def namespace_of(module: str, function: Any) -> Mapping[str, Any]:
    """A script that has published itself has another name on a worker."""
    own: Mapping[str, Any] = getattr(unwrapped(function), "__globals__", {})
    is_own = module in ("__main__", own.get("__name__"))
    return own if is_own else vars(importlib.import_module(module))
