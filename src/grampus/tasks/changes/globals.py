"""Finds out whether a call has changed a global, a variable or a generator that others rely on."""

from __future__ import annotations

import hashlib
import importlib
import os
import pickle
import zlib
from collections.abc import Mapping
from typing import Any

from grampus.domain.tracking.metric_lines import DRAWN_FIELD
from grampus.domain.values.later_use import CONTEXT, DRAWS, EACH, ENTRIES, REPEATS, LaterUse
from grampus.tasks.changes.fingerprint import Fingerprint, position_of, sequences_in
from grampus.tasks.changes.objects import (
    MISSING,
    SCALARS,
    best_effort,
    follow,
    is_printed,
    is_record,
)
from grampus.tasks.reports.run_warnings import append_line
from grampus.tasks.signatures.annotations import unwrapped

#: With `EACH` in the path, nothing suggests a change, so its checksum gets less time.
_UNSEEN_SHARES = 100
#: The position of NumPy's global generator if nothing has drawn from it since it was seeded.
_JUST_SEEDED = 624


class WatchedGlobal:
    def __init__(self, use: LaterUse, function: object, reports_draws: bool) -> None:
        self.use, self._reports_draws = use, reports_draws
        self._namespace: Mapping[str, Any] = {}
        #: A call that replaces one of these doesn't depend on where it stood.
        self._sequences: list[object] = []
        with best_effort:
            self._namespace = namespace_of(str(use.path[1]), function)
            if use.path[3:] in ((EACH, DRAWS), (EACH, REPEATS)):
                self._sequences = sequences_in(self._namespace[str(use.path[2])])
        #: Holding the value keeps another object from getting its `id`.
        self._value = self._read()
        self._before = self._state_of(self._value)
        #: Unlike a fingerprint, this is the same in every process.
        self._start = ""
        if use.path[3:] == (REPEATS,) and self._value is not MISSING:
            self._start = str(zlib.crc32(pickle.dumps(self._value.get_state(legacy=False))))

    def describe_change(self, result: object) -> str:
        """Returns what is lost, or "" if nothing is."""
        if self._state_of(now := self._read()) == self._before:
            return ""
        if self.use.path[-1] != REPEATS:
            return self.use.user
        if self._start and now.get_state(legacy=False)["state"].get("pos") == _JUST_SEEDED:
            return ""
        if self._reports_draws and (stream := os.environ.get("GRAMPUS_METRICS")):
            # Calls that end elsewhere may have set seeds of their own.
            moved = hashlib.sha256(pickle.dumps((self.use.path, self._value, now))).hexdigest()
            append_line(stream, {DRAWN_FIELD: {self._start or moved: self.use.user}})
        return ""

    def _read(self) -> Any:
        value = self._namespace.get(str(self.use.path[2]), MISSING)
        if self.use.path[-1] == CONTEXT:
            context = value()
            return context.prec, context.rounding
        if EACH in self.use.path and self.use.path[-1] != ENTRIES:
            return [position_of(each) for each in self._sequences]
        return follow(dict(os.environ) if value is os.environ else value, self.use.part)

    def _state_of(self, value: Any) -> object:
        if EACH in self.use.path:
            return Fingerprint(value, _UNSEEN_SHARES, names=None).checksum
        kind: Any = type(value)
        is_data = kind in SCALARS or issubclass(kind, dict | list | tuple | set)
        identity = None if is_data or is_printed(kind) or is_record(kind) else id(value)
        names = set(map(str, self.use.part))
        if issubclass(kind, type):
            value = {name: x for name, x in vars(value).items() if name in names or not names}
        found = Fingerprint(value, names=names)
        return identity, found.checksum, found.generators


def namespace_of(module: str, function: Any) -> Mapping[str, Any]:
    """A script that has published itself has another name on a worker."""
    own: Mapping[str, Any] = getattr(unwrapped(function), "__globals__", {})
    is_own = module in ("__main__", own.get("__name__"))
    return own if is_own else vars(importlib.import_module(module))
