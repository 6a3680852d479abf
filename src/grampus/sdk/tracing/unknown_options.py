"""Explains what to write in place of an option that does not exist, or is in the wrong place."""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterable
from typing import Any

import grampus
from grampus.sdk.tracing.foreign_names import our_name

#: Matches the message of Python for an unknown argument.
_UNKNOWN = re.compile(
    r"(TaskFunction\.)?(\w+)(?:\.__init__)?\(\) got an unexpected keyword argument '(\w+)'"
)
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


def unknown_option(error: BaseException, options: Callable[..., Any]) -> str:
    """Returns the message for a TypeError about an option that `@task`, `options()` or another
    function of this package does not have. Empty for other errors. `options`: that of a task."""
    found = _UNKNOWN.match(str(error)) if isinstance(error, TypeError) else None
    if found is None:
        return ""
    owner, name, option = found.groups()
    function = options if owner else getattr(grampus, name, None)
    if not callable(function) or option in (known := _parameters(function)):
        return ""  # The error comes from a function of the user with the same name.
    if (name, option) == ("workflow", "catchup"):
        return "workflow() has no option `catchup`: write schedule=cron(..., missed=...)"
    if name == "workflow" and option in ("reads", "writes"):
        return f"workflow() has no option `{option}`: only tasks have datasets, so move it to @task"
    if option in ("connections", "secrets") and "env" in known:
        source = "connections.NAME.url" if option == "connections" else "secrets.NAME"
        return f'{name}() has no option `{option}`: write env={{"NAME": "{{{{ {source} }}}}"}}'
    return f"{name}() has no option `{option}`{our_name(option, known)}"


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
