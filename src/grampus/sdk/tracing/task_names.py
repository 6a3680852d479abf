"""Finds the `module:name` under which a worker can import a task, even one from a factory."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

#: The attributes of a function that hold the module which has created it, and its name there.
_MODULE, _CALL = "_grampus_module", "_grampus_call"
_KEY = re.compile(r"[\w -]+\Z")


def note_creation(function: Callable[..., Any]) -> None:
    """Remembers which module is being imported, since a factory may be defined in another one."""
    frame: FrameType | None = sys._getframe()
    while frame is not None and frame.f_code.co_name != "<module>":
        frame = frame.f_back
    if frame is not None and "<locals>" in function.__code__.co_qualname:
        vars(function).setdefault(_MODULE, frame.f_globals.get("__name__"))


def call_of(function: Callable[..., Any]) -> str:
    """Returns `Python.call`. It contains "<" if the function can't be imported."""
    own = f"{function.__module__}:{function.__qualname__}"
    if call := vars(function).get(_CALL):
        return str(call)
    found: object = sys.modules.get(function.__module__)
    for name in function.__qualname__.split("."):
        found = getattr(found, name, None)
    module = vars(function).get(_MODULE, function.__module__)
    if found is not None or module not in sys.modules:
        return own
    for name, value in _named_values(dict(vars(sys.modules[module]))):
        is_task = hasattr(type(value), "_target")
        if value is function or (is_task and value.__wrapped__ is function):
            call = vars(function)[_CALL] = f"{module}:{name}"
            return call
    return own


def _named_values(namespace: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """Keys come first, because a loop's variable may hold another task in the next process."""
    for name, value in namespace.items():
        if type(value) is dict and not name.startswith("__"):
            for key, item in value.items():
                if type(key) is int or (type(key) is str and _KEY.match(key)):
                    yield f"{name}[{key!r}]", item
    yield from namespace.items()
