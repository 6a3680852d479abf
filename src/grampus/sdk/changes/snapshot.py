"""Remembers the globals that a workflow function mentions, to tell later which ones it has set."""

from __future__ import annotations

import dis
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

    def has_changed(self, variable: Variable, reader: Footprint) -> bool:
        """Ignores the attributes that the `reader` sets by itself, such as on first use."""
        methods = [each.steps[-1] for each in reader.methods if each.value is variable.value]
        own = _assigned_by(type(variable.value), methods)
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
            changes = (self._changes(v).keys() - (() if at else own) for at, v in walk(value))
            return id(value) in self._before and any(changes)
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


def _assigned_by(kind: type, methods: list[str | int]) -> set[str]:
    """Returns the attributes that these methods assign, also through each other."""
    found = set[str]()
    for name in methods:
        if code := getattr(getattr(kind, str(name), None), "__code__", None):
            methods += [each for each in code.co_names if each not in methods]
            found.update(x.argval for x in dis.get_instructions(code) if x.opname == "STORE_ATTR")
    return found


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
