"""Remembers the globals that a workflow function mentions, to tell later which ones it has set."""

from __future__ import annotations

import os
from itertools import islice
from typing import Any

from grampus.sdk.changes.footprint import Footprint, Variable
from grampus.sdk.changes.source import known_steps
from grampus.tasks.changes.objects import MISSING, SCALARS, is_record, parts_of, walk

_MAX_PARTS = _MAX_LEFT = 2_000
#: What earlier workflow functions in this process have left behind: the owner, its original part
#: and the new one. Without it, a function that runs again would seem to change nothing.
_LEFT: dict[tuple[int, object], tuple[object, object, object]] = {}


class Snapshot:
    def __init__(self, footprint: Footprint) -> None:
        self._before: dict[int, tuple[object, dict[Any, Any]]] = {}
        for variable in footprint.writes:
            self._add(variable, may_repeat=True)
        if any(call.name == "dotenv.load_dotenv" for call in footprint.library_calls):
            self._add(Variable(vars(os), "environ", ()), may_repeat=True)
        for variable in footprint.reads:
            if variable.value is not os.environ:
                self._add(variable, may_repeat=False)

    def _add(self, variable: Variable, may_repeat: bool) -> None:
        is_known = id(variable.value) in self._before
        inner = [] if is_known else [each for _, each in walk(variable.value)]
        for owner in (variable.namespace, *inner):
            if id(owner) not in self._before:
                self._before[id(owner)] = owner, (parts := _parts(owner))
                for step in parts if may_repeat and _LEFT else ():
                    left = _LEFT.get((id(owner), step))
                    if left and _is_same(left[2], parts[step]):
                        parts[step] = left[1]

    def has_changed(self, variable: Variable) -> bool:
        value: object = variable.namespace
        for step in (variable.name, *known_steps(variable.steps)):
            before = self._before.get(id(value))
            part = _parts(value).get(step, MISSING)
            if before and not _is_same(before[1].get(step, MISSING), part):
                return True
            if part is MISSING:
                break
            value = part
        else:
            return id(value) in self._before and any(self._changes(v) for _, v in walk(value))
        return isinstance(value, list | set) and bool(self._changes(value))

    def _changes(self, owner: object) -> dict[Any, tuple[object, object]]:
        if id(owner) not in self._before:
            return {}
        old, new = self._before[id(owner)][1], _parts(owner)
        pairs = {step: (old.get(step, MISSING), new.get(step, MISSING)) for step in old | new}
        return {step: pair for step, pair in pairs.items() if not _is_same(*pair)}

    def close(self) -> None:
        if len(_LEFT) > _MAX_LEFT:
            _LEFT.clear()
        for owner, _ in self._before.values():
            for step, (old, new) in self._changes(owner).items():
                _LEFT[id(owner), step] = owner, old, new


def _parts(owner: Any) -> dict[Any, Any]:
    if owner is os.environ:
        return dict(owner)
    if issubclass(type(owner), type) and is_record(owner):
        return {name: each for name, each in vars(owner).items() if not name.startswith("_")}
    return dict(islice(parts_of(owner), _MAX_PARTS))


def _is_same(old: object, new: object) -> bool:
    if type(old) is type(new) and (type(old) in SCALARS or isinstance(old, os.PathLike)):
        return old is new or old == new
    return old is new
