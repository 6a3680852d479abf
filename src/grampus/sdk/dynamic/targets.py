"""Finds the tasks and workflows that a dynamic workflow can call, and gives each a stable key.

The search follows the names in the function's code, through helpers, classes, modules and
containers. If it misses a task, the call is refused, and `tasks=` adds it.
"""

from __future__ import annotations

import dis
import functools
import inspect
import sys
import sysconfig
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any

from grampus.sdk.tracing.target import HasTarget, Target
from grampus.sdk.tracing.task_names import call_of

_PLAIN = (str, bytes, int, float, bool, type(None))
#: The search ends after this many objects, because a module can hold large data.
_MAX_VISITED = 200_000


def key_of(target: Target, module: str = "") -> str:
    """Identifies a target in any process. The values of options can differ between machines."""
    function, options = target.function, target.options
    own, _, path = call_of(function).partition(":")
    name = options.get("name") or options.get("base") or ""
    others = sorted(options.keys() - {"name", "base", "max_parallel", "batch"})
    return " ".join([target.workflow or f"{module or own}:{path}", str(name), *others]).strip()


def find_reachable(roots: Iterable[object]) -> list[Any]:
    """Returns the tasks and workflows that the roots refer to, without looking into those."""
    return [value for value in _walk(roots) if issubclass(type(value), HasTarget)]


def names_in_reach(roots: Iterable[object]) -> set[str]:
    """Returns the global names and attributes in the user's code that the same search visits."""
    names = set[str]()
    for value in _walk(roots):
        if type(value) is FunctionType and _is_own(value.__module__):
            names.update(name for code in _with_inner(value.__code__) for name in code.co_names)
        elif type(value) is FunctionType:
            names.add(value.__name__)
    return names


def _walk(roots: Iterable[object]) -> Iterator[Any]:
    todo, seen = deque(roots), dict[int, object]()
    while todo and len(seen) < _MAX_VISITED:
        value = todo.popleft()
        if type(value) not in _PLAIN and id(value) not in seen:
            seen[id(value)] = value
            yield value
            if not issubclass(type(value), HasTarget):
                todo += _referents(value)


def _referents(value: Any) -> Iterable[object]:
    kind = type(value)  # `isinstance` would wake up lazy proxies.
    if kind is FunctionType:
        return _used_by(value)
    if issubclass(kind, dict):
        return [*value, *value.values()]
    if issubclass(kind, list | tuple | set | frozenset | deque):
        return list(value)
    if kind is functools.partial:
        return value.func, value.args, value.keywords
    if kind is MethodType:
        return value.__func__, value.__self__
    if kind is property:
        return (value.fget,)
    if kind in (staticmethod, classmethod):
        return (value.__func__,)
    if issubclass(kind, type):
        return [*vars(value).values(), *value.__bases__] if _is_own(value.__module__) else ()
    if _is_own(kind.__module__):
        with suppress(AttributeError):  # `getattr` would run its `__getattr__`.
            return kind, object.__getattribute__(value, "__dict__")
        return (kind,)
    return (inspect.getattr_static(value, "__wrapped__", None),)


def _used_by(function: FunctionType) -> Iterator[object]:
    yield function.__defaults__, function.__kwdefaults__
    for cell in function.__closure__ or ():
        with suppress(ValueError):
            yield cell.cell_contents
    if not _is_own(function.__globals__.get("__name__")):
        return
    codes = list(_with_inner(function.__code__))
    names = dict.fromkeys(name for code in codes for name in code.co_names)
    values = [
        function.__globals__.get(step.argval)
        for code in codes
        for step in dis.get_instructions(code)
        if step.opname in ("LOAD_GLOBAL", "LOAD_NAME")
    ]
    modules = set[ModuleType]()
    for value in values:  # The list grows by the attributes of modules.
        if type(value) is not ModuleType:
            yield value
        elif value not in modules:
            modules.add(value)
            values += [vars(value)[name] for name in names if name in vars(value)]


def _with_inner(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _with_inner(constant)


def _is_own(module: object) -> bool:
    """Returns False for Grampus, the standard library and installed packages."""
    if not isinstance(module, str) or module.partition(".")[0] == "grampus":
        return False
    if module not in sys.modules:
        return True
    file = getattr(sys.modules[module], "__file__", None)
    return isinstance(file, str) and not file.startswith(_libraries())


@functools.cache
def _libraries() -> tuple[str, ...]:
    return tuple(sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib"))
