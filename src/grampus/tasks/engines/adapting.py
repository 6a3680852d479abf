"""Lets code that was written for one machine use the task's Dask or Ray cluster.

Both engines refuse arguments such as a size once they have an address, and have no setting for
that. So `dask_calls.py` and `ray_calls.py` wrap the calls that connect.
"""

from __future__ import annotations

import importlib
import os
import sys
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from functools import wraps
from pathlib import Path
from types import ModuleType
from typing import Any

import msgspec

from grampus.system.kept_release import import_root
from grampus.tasks.after_import import AfterImport


class Patches(ExitStack):
    """Leaving it undoes them, because `local()` runs other tasks in the same process."""

    def after_import(self, name: str, set_up: Callable[[ModuleType], None]) -> None:
        if name in sys.modules:
            set_up(sys.modules[name])
            return
        sys.meta_path.insert(0, finder := AfterImport(name, set_up))
        self.callback(sys.meta_path.remove, finder)

    def wrap(self, owner: object, name: str, wrapper: Callable[..., Any]) -> None:
        """`wrapper` gets the original function before its arguments."""
        original = getattr(owner, name)

        @wraps(original)
        def wrapped(*args: Any, **options: Any) -> Any:
            return wrapper(original, *args, **options)

        setattr(owner, name, wrapped)
        self.callback(setattr, owner, name, original)


def adapt_calls(engine: str) -> Patches:
    patches = Patches()
    importlib.import_module(f"grampus.tasks.engines.{engine}_calls").adapt(patches)
    return patches


def command_variables(engine: str) -> dict[str, str]:
    """Returns the variables that make a command's Python call `adapt_calls`."""
    if engine == "spark":
        return {}
    path = (f"{import_root()}/grampus/tasks/engines/child", os.environ.get("PYTHONPATH"))
    folders = (import_root(), str(Path(msgspec.__file__).parents[1]))
    return {
        "PYTHONPATH": os.pathsep.join(filter(None, path)),
        "_GRAMPUS_ENGINE_CALLS": os.pathsep.join((sys.implementation.cache_tag, engine, *folders)),
    }


def drop_arguments(call: str, options: dict[str, Any], names: Iterable[str]) -> None:
    if dropped := [name for name in names if options.pop(name, None) is not None]:
        print(
            f"grampus: {call} ignores {', '.join(dropped)}, because the task's cluster is already"
            " running. To change its size, set `nodes` and `resources`.",
            file=sys.stderr,
        )
