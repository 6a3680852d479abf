"""Warns when the elements of a batch affect each other through files or globals."""

from __future__ import annotations

import os
import sys
from _thread import _local
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import _lru_cache_wrapper, lru_cache
from types import ModuleType
from typing import Any

from grampus.tasks.batch_files import LeftFiles
from grampus.tasks.shared_state.fingerprints import cached_attributes
from grampus.tasks.shared_state.project_globals import ProjectGlobals, cached_values
from grampus.tasks.shared_state.temporary_paths import temporary_paths
from grampus.tasks.spec import Spec

_DIFFERS = "so the results can depend on `batch`"


@contextmanager
def watching_leaks(
    spec: Spec, call: Callable[[Any], Any], warn: Callable[[str], object]
) -> Iterator[Callable[[Any], Any]]:
    """Yields the function to use instead of `call`. The warnings name no element, so that a run has
    each of them once."""
    folder = os.getcwd()
    start = folder if spec.task.cwd is None else None
    files = LeftFiles(filter(None, (spec.bundle, spec.scratch, start, *temporary_paths())))
    variables, environment = _Globals(spec.bundle), _Environment()

    def watched(item: Any) -> Any:
        files.begin_turn()
        if files.turn <= 2:  # The first element may set a global that was None, such as a model.
            variables.add_new()
        environment.remember()
        try:
            return call(item)
        finally:
            environment.compare(is_first=files.turn == 1)
            os.chdir(folder)
            files.end_turn()

    try:
        with files.watching():
            yield watched
    finally:
        if files.finding:
            warn(f"{files.finding}, {_DIFFERS}: give each element its own temporary folder")
        if environment.changed:
            warn(
                f"it changed the environment variable {environment.changed}, which the elements of"
                f" a batch share, {_DIFFERS}: change it back, or pass `env` to the subprocess"
            )
        if files.turn > 1 and (change := variables.describe_change()):
            warn(
                f"{change}, which the elements of a batch share, {_DIFFERS}: use a local variable,"
                " or `functools.cache` for a value that never changes"
            )


class _Environment:
    """Notices a change of the variables. The first element and imports may set them up."""

    def __init__(self) -> None:
        # Comparing `os.environ` itself would take longer than a tiny element.
        self._now: dict[bytes, bytes] = getattr(os.environ, "_data", {})
        self.changed = ""
        self.remember()

    def remember(self) -> None:
        self._before, self._module_count = self._now.copy(), len(sys.modules)

    def compare(self, *, is_first: bool) -> None:
        if not is_first and self._now != self._before and len(sys.modules) == self._module_count:
            name, _ = min(self._now.items() ^ self._before.items())
            self.changed = os.fsdecode(name)


class _Globals:
    """Compares each global of the project with how it was when it was added."""

    def __init__(self, bundle: str | None) -> None:
        self._bundle = bundle
        self._added: dict[str, set[str]] = {}
        #: Each has stand-ins for the modules, with only the globals that were added together.
        self._groups: list[tuple[ProjectGlobals, dict[str, ModuleType]]] = []
        self._modules: dict[str, ModuleType] = {}

    def add_new(self) -> None:
        """Adds the globals that have a value by now. The second call adds all others."""
        if self._bundle is None:
            return
        self._modules |= _project_modules(self._bundle, len(sys.modules))
        stand_ins = {name: ModuleType(name) for name in self._modules}
        for name, module in self._modules.items():
            added = self._added.setdefault(name, set())
            for key, value in vars(module).copy().items():
                if self._groups and type(value) is _lru_cache_wrapper:
                    if getattr(value, "__module__", None) == name:
                        vars(stand_ins[name])[f"{key}()"] = cached_values(value)
                if key not in added and (self._groups or not self._is_lazy(value)):
                    added.add(key)
                    vars(stand_ins[name])[key] = value
        group = ProjectGlobals()
        group.add(stand_ins)
        self._groups.append((group, stand_ins))

    def _is_lazy(self, value: object) -> bool:
        kind: Any = type(value)
        if value is None or issubclass(kind, _local):
            return True
        return kind.__module__ in self._modules and bool(cached_attributes(kind))

    def describe_change(self) -> str:
        for group, stand_ins in self._groups:
            for name, stand_in in stand_ins.items():
                current = vars(self._modules[name])
                keys = filter(str.isidentifier, vars(stand_in))
                vars(stand_in).update({key: current.get(key) for key in keys})
            if changed := group.find_changed():
                return f"it changed the global {changed}"
        return ""


@lru_cache(maxsize=1)
def _project_modules(bundle: str, _module_count: int) -> dict[str, ModuleType]:
    prefix = os.path.join(bundle, "")
    return {
        name: module
        for name, module in sys.modules.copy().items()
        if type(module) is ModuleType and str(vars(module).get("__file__")).startswith(prefix)
    }
