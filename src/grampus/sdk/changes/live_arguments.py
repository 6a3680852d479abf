"""Finds the arguments of a dynamic call that the workflow function can still use afterward."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import PurePath
from types import FrameType, FunctionType
from typing import Any, NamedTuple

from grampus.domain.values.later_use import EACH, LaterUse, Steps
from grampus.sdk.changes.liveness import reads_after
from grampus.sdk.changes.source import known_steps
from grampus.tasks.changes.objects import best_effort, is_users_file, lineage, part_at, walk

#: With more shared objects than this in one collection, the task checks all its elements.
_MAX_LISTED = 8
#: These call the function of a workflow.
_CALLERS = (("grampus.sdk.dynamic.execution", "_run"), ("grampus.sdk.flow", "_record_graph"))


class Held(NamedTuple):
    """A value of which somebody will use a part."""

    value: Any
    steps: Steps
    user: str
    is_certain: bool = True
    #: The parts of `value` that are replaced before that.
    replaced: Sequence[Steps] = ()


def held_by_frames() -> Iterator[Held]:
    """Yields what the user's functions on the stack will read once the current call returns."""
    frame: FrameType | None = sys._getframe(1)
    while frame and (frame.f_globals.get("__name__"), frame.f_code.co_name) not in _CALLERS:
        if is_users_file(file := frame.f_code.co_filename):
            variables, user = frame.f_locals, "the workflow function"
            for path, is_certain, replaced in reads_after(file, frame.f_code, frame.f_lasti):
                value = variables.get(str(path[0]), frame.f_globals.get(str(path[0])))
                yield Held(
                    value, known_steps(path[1:]), user, is_certain, [x[1:] for x in replaced]
                )
                for cell in (value.__closure__ or ()) if type(value) is FunctionType else ():
                    with suppress(ValueError):  # The variable has no value yet.
                        yield Held(cell.cell_contents, (), user, False)
        frame = frame.f_back


def uses_of(arguments: Mapping[str, Any], held: Iterable[Held]) -> Iterator[LaterUse]:
    objects = [((key, *path), each) for key in arguments for path, each in walk(arguments[key])]
    paths = {_identity(each): path for path, each in objects}
    arrays = [(path, each) for path, each in objects if _is_array(each)][:_MAX_LISTED]
    for value, steps, user, is_certain, replaced in held if paths else ():
        start: Steps = ()
        with suppress(LookupError):
            while steps and _identity(value) not in paths:
                value, start, steps = part_at(value, steps[0]), (*start, steps[0]), steps[1:]
        if path := paths.get(_identity(value)):
            yield LaterUse(path, steps, user, is_certain)
            continue
        if not steps and _is_array(value):  # One may be a slice of the other.
            views = (path for path, each in arrays if _shares_memory(each, value))
            yield from (LaterUse(path, (), user, is_certain) for path in views)
        kept = (x for at, x in walk(value) if not _is_below((*start, *at), replaced))
        shared = {paths[key]: None for each in kept if (key := _identity(each)) in paths}
        for path in _outermost(list(shared)):
            yield LaterUse(path, (), user, is_certain)


def _is_below(path: Steps, parts: Sequence[Steps]) -> bool:
    return any(
        len(part) <= len(path) and all(a in (b, EACH) for a, b in zip(part, path, strict=False))
        for part in parts
    )


def _is_array(value: object) -> bool:
    kind: Any = type(value)
    return ("numpy", "ndarray") in lineage(kind)


@best_effort
def _shares_memory(first: object, second: object) -> bool:
    """Gives up on strides that would take long to compare."""
    return bool(sys.modules["numpy"].shares_memory(first, second, max_work=1_000))


def _identity(value: object) -> object:
    return value if isinstance(value, PurePath) else id(value)


def _outermost(paths: list[Steps]) -> list[Steps]:
    known = set(paths)
    paths = [path for path in paths if known.isdisjoint(path[:end] for end in range(len(path)))]
    if len(paths) > _MAX_LISTED:
        paths = [(*path[:-1], EACH) if len(path) > 1 else path for path in paths]
    return list(dict.fromkeys(paths))[:_MAX_LISTED]
