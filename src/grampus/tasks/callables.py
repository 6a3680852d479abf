"""Finds the functions and classes that definitions name."""

from __future__ import annotations

import importlib
import sys
from typing import Any

from grampus.tasks.failure import TaskFailure


def find(call: str) -> Any:
    """Returns the callable that `module:name.name` names; for a function with `@task`, its
    `TaskFunction`. Raises TaskFailure if there is none."""
    module_name, colon, path = call.partition(":")
    if not (module_name and colon and path):
        raise TaskFailure(f"{call!r} is not a `module:function`")
    try:
        # In a warm attempt the module is already imported. `import_module` would touch further
        # pages of memory, which the fork would have to copy.
        found: Any = sys.modules.get(module_name) or importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        if error.name is None or not (module_name + ".").startswith(error.name + "."):
            raise
        raise TaskFailure(
            f"there is no module {error.name!r}: it is neither in the bundle nor installed",
            ("ModuleNotFoundError", "ImportError", "Exception"),
        ) from None
    path, _, key = path.removesuffix("]").partition("[")
    for name in path.split("."):
        try:
            found = getattr(found, name)
        except AttributeError:
            raise TaskFailure(
                f"module {module_name!r} ({getattr(found, '__file__', '?')}) has no {name!r}",
                ("AttributeError", "Exception"),
            ) from None
    if key:
        try:
            found = found[key.strip("'") if key.startswith("'") else int(key)]
        except KeyError:
            raise TaskFailure(f"{path} has no key {key} after importing {module_name}") from None
    if not callable(found):
        raise TaskFailure(f"{call!r} is a {type(found).__name__}, which cannot be called")
    return found
