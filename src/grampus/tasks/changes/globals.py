"""Finds out whether a call has changed a global, a variable or a generator that others rely on."""

from __future__ import annotations

import importlib
import os
from collections.abc import Mapping
from typing import Any

from grampus.domain.values.later_use import LaterUse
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


class WatchedGlobal:
    def __init__(self, use: LaterUse, function: object) -> None:
        self.use = use
        self._namespace: Mapping[str, Any] = {}
        with best_effort:
            self._namespace = _namespace_of(str(use.path[1]), function)
        #: Holding the value keeps another object from getting its `id`.
        self._value = self._read()
        self._before = self._state_of(self._value)

    def describe_change(self, result: object) -> str:
        """Returns what is lost, or "" if nothing is."""
        return self.use.user if self._state_of(self._read()) != self._before else ""

    def _read(self) -> Any:
        value = self._namespace.get(str(self.use.path[2]), MISSING)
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


def _namespace_of(module: str, function: Any) -> Mapping[str, Any]:
    """A script that has published itself has another name on a worker."""
    own: Mapping[str, Any] = getattr(unwrapped(function), "__globals__", {})
    is_own = module in ("__main__", own.get("__name__"))
    return own if is_own else vars(importlib.import_module(module))
