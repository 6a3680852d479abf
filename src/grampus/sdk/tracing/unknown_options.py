"""Explains what to write in place of an option that does not exist, or is in the wrong place."""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterable
from typing import Any

import grampus
from grampus import errors
from grampus.sdk.tracing.known_options import UnknownOptions

#: What to write in place of methods that tasks and workflows have in other tools.
_METHODS = {
    **dict.fromkeys(("expand", "partial"), "write {0}.map(items), followed by the fixed arguments"),
    "delay": "call {0}(...). Independent tasks run in parallel",
    **dict.fromkeys(("override", "with_options"), "write {0}.options(...)"),
    **dict.fromkeys(("serve", "deploy"), "remove this line, and run `grampus workflow apply FILE`"),
}


def unknown_method(error: BaseException) -> str:
    """Returns the message for such a method. Empty for other errors."""
    if not isinstance(error, AttributeError) or error.name not in _METHODS:
        return ""
    if type(error.obj).__name__ not in ("TaskFunction", "WorkflowFunction"):
        return ""
    name = getattr(error.obj, "__name__", "task")
    return f"{name} has no method `{error.name}`: {_METHODS[error.name].format(name)}"


def unknown_name(error: BaseException) -> str:
    """Returns the message for an option or import that Grampus lacks. Empty for other errors."""
    if isinstance(error, UnknownOptions):
        return str(error)
    is_import = type(error) is ImportError and error.name == "grampus"
    if is_import or (isinstance(error, AttributeError) and error.obj is grampus):
        text = str(error).partition(" (")[0]
        for name in re.findall(r"'(\w+)'", text):
            found = getattr(errors, name, None)
            if isinstance(found, type) and issubclass(found, errors.GrampusError):
                return f"{text}: write `from grampus.errors import {name}`"
        return f"{text}. It has: {', '.join(grampus.__all__)}"
    return ""


def misplaced_options(
    name: str, parameters: Iterable[str], given: Iterable[str], options: Callable[..., Any]
) -> str:
    """Returns the message for a call of the task `name` that has options among its arguments.
    Empty if it has none. `parameters`: those of the task. `options`: its method of that name."""
    known = _parameters(options)
    found = [key for key in given if key in known and key not in parameters]
    if not found:
        return ""
    call = f"{name}.options({', '.join(f'{key}=…' for key in found)})"
    if {"max_parallel", "max_failed", "batch"}.intersection(found):
        call += ".map"
    return f"`{found[0]}` is an option, and no parameter of {name}(): write {call}(…)"


def _parameters(function: Callable[..., Any]) -> list[str]:
    return [key for key in inspect.signature(function).parameters if key != "self"]
