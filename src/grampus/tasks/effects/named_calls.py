"""Finds the calls that bytecode names, for those that Python doesn't report when they happen."""

from __future__ import annotations

import dis
from collections.abc import Iterator
from types import CodeType, ModuleType
from typing import Any, NamedTuple

_ATTRIBUTES = ("LOAD_ATTR", "LOAD_METHOD")
_GLOBALS = ("LOAD_GLOBAL", "LOAD_NAME")


class NamedCall(NamedTuple):
    module: str
    name: str
    #: The constants and globals that its arguments are made of.
    arguments: list[object]
    line: int


def named_calls(code: CodeType, names: dict[str, Any]) -> Iterator[NamedCall]:
    """Yields each function that code names, and each class and method that it calls. If a function
    imports a module, any of its names may belong to that module."""
    steps = [each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG"]
    # In `a.b().c()`, both calls start at `a`. This has the position of the last one.
    ends = {_start_of(x): at for at, x in enumerate(steps) if x.opname.startswith("CALL")}
    for position, step in enumerate(steps):
        line = _start_of(step)[0] or code.co_firstlineno
        if step.opname == "IMPORT_NAME" and code.co_name != "<module>":
            values = _values_in(steps, names)
            yield from (NamedCall(step.argval, name, values, line) for name in code.co_names)
        elif step.opname in _GLOBALS:
            value, after = _attribute_of(names.get(step.argval), steps, position + 1)
            call = steps[after : ends.get(_start_of(step), -1) + 1]
            is_class = issubclass(type(value), type)
            if is_class and (issubclass(value, BaseException) or not call):
                continue
            # Looking at a proxy or a mock could run its code.
            if callable(value) and (is_class or not hasattr(type(value), "__getattr__")):
                yield NamedCall(*name_of(value), _values_in(call, names), line)
            elif call and call[0].opname in _ATTRIBUTES:
                module = str(type(value).__module__)
                yield NamedCall(module, call[0].argval, _values_in(call, names), line)


def name_of(function: Any) -> tuple[str, str]:
    """Returns the module and the name of a function, a method or a class."""
    module = getattr(function, "__module__", None)
    module = module or type(getattr(function, "__self__", None)).__module__
    return str(module), str(getattr(function, "__name__", ""))


def _values_in(steps: list[dis.Instruction], names: dict[str, Any]) -> list[object]:
    constants = [each.argval for each in steps if each.opname == "LOAD_CONST"]
    return constants + [names.get(each.argval) for each in steps if each.opname in _GLOBALS]


def _attribute_of(value: Any, steps: list[dis.Instruction], position: int) -> tuple[Any, int]:
    """Follows a path such as `pyarrow.fs.LocalFileSystem` through its modules."""
    while issubclass(type(value), ModuleType) and steps[position].opname in _ATTRIBUTES:
        value, position = vars(value).get(steps[position].argval), position + 1
    return value, position


def _start_of(step: dis.Instruction) -> tuple[int | None, int | None]:
    return (step.positions.lineno, step.positions.col_offset) if step.positions else (None, None)
