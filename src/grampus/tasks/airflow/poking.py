"""Lets a poking sensor give way on a crowded worker, if its first poke has left no trace.

To Airflow, that sensor is still queued: each further attempt is a first poke, and its timeout
begins once it has a lasting place. This works with Airflow 2 and 3, and imports neither.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Iterator
from datetime import timedelta
from functools import cached_property, partial, wraps
from types import CellType, FunctionType, MethodType, ModuleType
from typing import Any
from weakref import ProxyTypes

from grampus.clock import SystemClock
from grampus.domain.airflow.dates import to_datetime
from grampus.tasks.airflow.engine.attempt import Attempt
from grampus.tasks.airflow.expansion import is_mapped

#: Each turn starts a process, so turns are at least this far apart.
MIN_PAUSE_S = 30
_MAX_OBJECTS = 100_000


def why_later(attempt: Attempt) -> str:
    turns = ", and it takes turns with other sensors because its worker has too many"
    return f"the sensor's condition isn't met{turns if attempt.is_crowded else ''}"


def take_one_turn(task: Any, reschedule: type[BaseException]) -> None:
    """Makes a sensor raise Airflow's exception `reschedule` where it would first sleep."""
    kind = task.operator_class if is_mapped(task) else type(task)
    if not hasattr(kind, "_get_next_poke_interval"):
        return
    poke, next_interval = kind.poke, kind._get_next_poke_interval
    is_first, may_leave = True, False

    @wraps(poke)
    def watched_poke(sensor: Any, *arguments: Any, **options: Any) -> Any:
        nonlocal is_first, may_leave
        roots = _roots(sensor) if is_first and _only_pokes(sensor) else None
        is_first, before = False, roots and _reachable(roots)
        result = poke(sensor, *arguments, **options)
        after = roots and _reachable(roots)
        may_leave = bool(before and after and [*map(id, before)] == [*map(id, after)])
        return result

    def leave_or_sleep(sensor: Any, *arguments: Any) -> Any:
        seconds = next_interval(sensor, *arguments)
        if may_leave:
            now = to_datetime(SystemClock().now())
            raise reschedule(now + timedelta(seconds=max(seconds, MIN_PAUSE_S)))
        return seconds

    kind.poke, kind._get_next_poke_interval = watched_poke, leave_or_sleep


def _is_airflows(kind: type) -> bool:
    return kind.__module__.startswith("airflow.")


def _only_pokes(sensor: Any) -> bool:
    """Returns True if nothing but `poke` would run twice, and `poke_mode_only` isn't set."""
    kind = type(sensor)
    own = {name for each in kind.__mro__ if not _is_airflows(each) for name in vars(each)}
    has_hooks = sensor.on_execute_callback or sensor._pre_execute_hook
    is_poke_only = isinstance(getattr(kind, "mode", None), property)
    return not (own & {"execute", "pre_execute"} or has_hooks or is_poke_only)


def _roots(sensor: Any) -> list[Any]:
    """Airflow's own sensors can all be rescheduled, so only what they were given counts."""
    return list(vars(sensor).values()) if _is_airflows(type(sensor)) else [sensor]


def _is_users(module: str | None) -> bool:
    """Installed packages count as without state, because their caches change all the time."""
    if (module or "").partition(".")[0] in sys.stdlib_module_names:
        return False
    path = getattr(sys.modules.get(module or ""), "__file__", None) or ""
    return "-packages/" not in path and not (module or "").startswith(("airflow.", "grampus."))


def _reachable(roots: list[Any]) -> list[Any] | None:
    """Returns the values that the user's code can reach, or None if some hide their state."""
    found, seen = list(roots), set[int]()
    for value in found:
        # A task refers to its group through a proxy, whose type has all special methods.
        is_iterator = issubclass(type(value), Iterator) and type(value) not in ProxyTypes
        if is_iterator or len(found) > _MAX_OBJECTS:
            return None
        if id(value) not in seen:
            seen.add(id(value))
            found += _parts(value, is_open=len(roots) == 1 and value is roots[0])
    return found


def _parts(value: Any, is_open: bool) -> list[Any]:
    kind = type(value)
    if issubclass(kind, dict):
        return [*value, *value.values()]
    if issubclass(kind, list | tuple | set | deque | bytearray):
        return list(value)
    if kind is CellType:
        return [] if value == CellType() else [value.cell_contents]
    if kind is MethodType:
        return [value.__self__, value.__func__]
    if kind is partial:
        return [value.func, value.args, value.keywords]
    if kind is FunctionType:
        if not _is_users(value.__globals__.get("__name__")):
            return [getattr(value, "__wrapped__", None)]
        given = [value.__closure__, value.__defaults__, value.__kwdefaults__, vars(value)]
        return given + _public(value.__globals__)
    if kind is ModuleType:
        return _public(vars(value)) if _is_users(value.__name__) else []
    if issubclass(kind, type):
        return [*value.__bases__, *_public(vars(value))] if _is_users(value.__module__) else []
    if is_open or _is_users(kind.__module__) or kind.__name__ == "SimpleNamespace":
        names = (*getattr(value, "__dict__", ()), *getattr(kind, "__slots__", ()))
        kept = (x for x in names if not isinstance(getattr(kind, x, None), cached_property))
        return [kind, *(getattr(value, name, None) for name in kept if name != "_log")]
    return []


def _public(names: Any) -> list[Any]:
    return [value for name, value in names.items() if not name.startswith("__")]
