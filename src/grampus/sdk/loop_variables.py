"""Gives each workflow that a loop declares the variables of its own iteration.

A workflow function is called after its file has been imported, when the loop's variables have their
last values. So their values are saved when the function is decorated, and put back for the call.
Only variables that differ between two declarations are touched. A task can't get them back, because
a worker imports the file again, so a task that depends on them is refused.
"""

from __future__ import annotations

import contextlib
import dis
import inspect
import linecache
from collections.abc import Callable, Iterator
from functools import lru_cache
from types import CellType, CodeType, FunctionType
from typing import Any
from weakref import WeakValueDictionary

from grampus.sdk.declare import TaskFunction

_UNSET = object()
#: How many functions are searched for variables, and how deep closures are compared.
_MAX_FUNCTIONS, _MAX_DEPTH = 200, 4


class _Variable:
    """A variable of a module or closure, which all declarations that read it share."""

    def __init__(self, home: dict[str, Any] | CellType, name: str) -> None:
        self.home, self.name = home, name
        #: Its value at the first declaration, and whether a later one has seen another.
        self.first, self.varies = self.get(), False

    def get(self) -> object:
        if isinstance(self.home, dict):
            return self.home.get(self.name, _UNSET)
        return _content(self.home)

    def set(self, value: object) -> None:
        if isinstance(self.home, dict):
            self.home[self.name] = value
            if value is _UNSET:
                del self.home[self.name]
        else:
            self.home.cell_contents = value
            if value is _UNSET:
                del self.home.cell_contents


_variables: WeakValueDictionary[tuple[int, str], _Variable] = WeakValueDictionary()


class LoopVariables:
    """The values of the variables that a function reads, at the moment of its declaration."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._saved: dict[_Variable, object] = {}
        for variable in _read_by(function) if _is_nested(function) else ():
            value = self._saved[variable] = variable.get()
            variable.varies |= value is not variable.first

    def _changed(self) -> dict[_Variable, object]:
        return {
            variable: value
            for variable, value in self._saved.items()
            if variable.varies and value is not _UNSET and value is not variable.get()
        }

    @contextlib.contextmanager
    def restored(self) -> Iterator[None]:
        with contextlib.ExitStack() as undo:
            for variable, value in self._changed().items():
                undo.callback(variable.set, variable.get())
                variable.set(value)
            yield

    def faults(self) -> Iterator[str]:
        """Describes the variables whose saved value comes from the previous iteration."""
        for variable, value in self._changed().items():
            if variable.first is _UNSET and not _is_same(value, variable.get()):
                yield f"the loop sets `{variable.name}` after this workflow: set it before"

    def fault_on_worker(self, function: Callable[..., Any]) -> str:
        """Says why a worker that imports `function` by its name would get another behavior, or
        returns ""."""
        name = function.__qualname__
        found = getattr(inspect.unwrap(function), "__globals__", {}).get(name)
        if getattr(found, "__qualname__", "") == name and not _wraps(found, function):
            return f"`{name}` is defined again later, and workers would run that definition"
        changed = self._changed()
        for variable in _read_by(function) if changed else ():
            if variable in changed and not _is_same(changed[variable], variable.get()):
                return (
                    f"`{name}` reads `{variable.name}`, which has the loop's last value on workers"
                )
        return ""


def _wraps(found: Any, function: Callable[..., Any]) -> bool:
    if getattr(_plain(found), "__code__", None) is function.__code__:
        return _is_same(found, function)  # This also compares the arguments of decorators.
    return _is_same(inspect.unwrap(found), inspect.unwrap(function))


def _is_nested(function: Callable[..., Any]) -> bool:
    """Returns True for a function that is indented, as one in a loop or a factory is."""
    code = getattr(inspect.unwrap(function), "__code__", None)
    if code is None:
        return False
    linecache.checkcache(code.co_filename)
    return linecache.getline(code.co_filename, code.co_firstlineno)[:1].isspace()


def _read_by(start: Callable[..., Any]) -> Iterator[_Variable]:
    """Yields the variables of a function, of the functions that were passed to it, and of those
    that it uses from its own module."""
    todo = [start] if isinstance(start, FunctionType) else []
    for function in todo:
        code, module = function.__code__, function.__globals__
        cells = zip(function.__closure__ or (), code.co_freevars, strict=True)
        homes: list[tuple[Any, str]] = [*cells, *((module, name) for name in _global_names(code))]
        for home, name in homes:
            yield (variable := _variables.setdefault((id(home), name), _Variable(home, name)))
            value = _plain(variable.get())
            if type(value) is FunctionType and value not in todo and len(todo) < _MAX_FUNCTIONS:
                if home is not module or value.__module__ == function.__module__:
                    todo.append(value)


@lru_cache(maxsize=1024)
def _global_names(code: CodeType) -> tuple[str, ...]:
    own = [each.argval for each in dis.get_instructions(code) if each.opname == "LOAD_GLOBAL"]
    inner = [
        x for each in code.co_consts if isinstance(each, CodeType) for x in _global_names(each)
    ]
    return tuple(dict.fromkeys([*own, *inner]))


def _plain(value: object) -> object:
    return value.__wrapped__ if type(value) is TaskFunction else value


def _content(cell: CellType) -> object:
    try:
        return cell.cell_contents
    except ValueError:
        return _UNSET


def _is_same(one: object, other: object, depth: int = _MAX_DEPTH) -> bool:
    """Functions are the same if one `def` has made them with the same values."""
    one, other = _plain(one), _plain(other)
    if one is other:
        return True
    if depth and isinstance(one, FunctionType) and isinstance(other, FunctionType):
        pairs = zip(_parts(one), _parts(other), strict=False)
        return all(_is_same(ours, theirs, depth - 1) for ours, theirs in pairs)
    try:
        return bool(one == other)
    except (TypeError, ValueError, RuntimeError):  # Arrays and tensors have no truth value.
        return False


def _parts(function: FunctionType) -> list[object]:
    cells = map(_content, function.__closure__ or ())
    return [function.__code__, function.__defaults__, function.__kwdefaults__, *cells]
