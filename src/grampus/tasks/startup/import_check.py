"""Checks that what a module does before it imports a library makes no difference to that library.

`load_dotenv()` before `import numpy` is harmless, unless it sets `OMP_NUM_THREADS`. The source
can't tell, so the module's first attempt starts cold and reports what it saw. Forks repeat the
check. If one gets another answer, it updates the report and restarts in a fresh interpreter.
"""

from __future__ import annotations

import builtins
import logging
import os
import sys
import warnings
from collections.abc import Callable, Sequence
from contextlib import suppress
from importlib.machinery import PathFinder
from types import ModuleType
from typing import Any, NoReturn

import msgspec
from msgspec import Struct

from grampus.tasks.startup.libraries import (
    FOLDER,
    SHARED,
    SLOW,
    Preloaded,
    is_read_on_load,
    package_of,
)

#: Libraries keep references to these, and gevent, truststore or freezegun replace them.
_PATCHABLE = (
    ("socket", "socket"),
    ("ssl", "SSLContext"),
    ("threading", "Lock"),
    ("time", "sleep"),
    ("datetime", "datetime"),
)
_BUILTINS: Any = builtins


class ImportReport(Struct, frozen=True):
    """What a module did before it imported its last shared library. It contains no values."""

    #: The variables that it changed.
    variables: tuple[str, ...] = ()
    #: What it did that rules out preloading, or "".
    conflict: str = ""
    #: Slow libraries that it imported although its source doesn't show that.
    indirect: tuple[str, ...] = ()


class ImportCheck:
    """A context manager around the import of a task's module."""

    def __init__(
        self,
        report: str,
        expected: Sequence[str],
        preloaded: Preloaded | None,
        restart: Callable[[], NoReturn],
    ) -> None:
        """`report` is a path. `expected` has the imports that are preloaded, or would be.
        `preloaded` is None in a cold process."""
        self._report, self._preloaded, self._restart = report, preloaded, restart
        self._pending = {each for each in expected if package_of(each) in SHARED}
        self._packages = set(map(package_of, self._pending))
        self._seen: set[str] = set()
        self._changed: set[str] = set()
        self._indirect: list[str] = []
        self._conflict = ""
        self._import = builtins.__import__
        self._pid = os.getpid()
        self._is_active = True
        self._inherited = [] if preloaded is None else list(sys.modules)
        #: `dictConfig` disables all loggers that exist, including those of preloaded libraries.
        self._logger = logging.getLogger(__name__)
        self._record_state()

    def __enter__(self) -> None:
        _BUILTINS.__import__ = self._on_import

    def __exit__(self, kind: object, failure: object, *_: object) -> None:
        self._is_active = False
        if _BUILTINS.__import__ == self._on_import:
            _BUILTINS.__import__ = self._import
        if failure is not None:
            if self._pending and self._preloaded is not None and isinstance(failure, Exception):
                self._compare_state()  # Preloading may have caused it.
            return
        if self._pending:  # The function imports these.
            self._compare_state()
            self._repeat_filters(self._pending)
        if self._preloaded is None:
            self._write_report()

    def _on_import(
        self, name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0
    ) -> ModuleType:
        if level or not self._is_active or not self._take(name, fromlist or ()):
            return self._import(name, globals, locals, fromlist, level)
        is_indirect = package_of(name) not in self._packages
        self._is_active = False
        try:
            self._compare_state()
            module = self._import(name, globals, locals, fromlist, level)
        finally:
            self._record_state()  # What a library changes, it also changes in the fork server.
            self._is_active = True
        if is_indirect:
            self._indirect.append(name)
        return module

    # `warnings` skips frames with such a file name, so it names the user's line instead of ours.
    _on_import.__code__ = _on_import.__code__.replace(
        co_filename=f"{__file__} (importlib._bootstrap)"
    )

    def _take(self, name: str, fromlist: Sequence[str]) -> bool:
        """Returns True for an import that preloading would move ahead, when it first occurs."""
        package = package_of(name)
        if package not in SHARED or os.getpid() != self._pid:
            return False
        if package not in self._packages:
            return self._preloaded is None and package in SLOW and package not in sys.modules
        targets = {name, *(f"{name}:{each}" for each in fromlist)}
        is_new = package not in self._seen or not self._pending.isdisjoint(targets)
        self._seen.add(package)
        self._repeat_filters(self._pending & targets)
        self._pending -= targets
        return is_new

    def _repeat_filters(self, targets: set[str]) -> None:
        """Puts the warning filters of these imports ahead of those that the module has added."""
        filters: Any = warnings.filters
        for target, added in self._preloaded.filters.items() if self._preloaded else ():
            if target in targets:
                filters[:] = [*added, *(each for each in filters if each not in added)]

    def _record_state(self) -> None:
        self._variables = _read_variables()
        self._path, self._finders = list(sys.path), list(sys.meta_path)
        self._processors = os.sched_getaffinity(0)

    def _compare_state(self) -> None:
        self._changed.update(
            name for name, _ in _read_variables().items() ^ self._variables.items()
        )
        self._conflict = self._conflict or self._find_conflict()
        if self._conflict and self._preloaded is not None:
            self._write_report()
            self._restart()

    def _find_conflict(self) -> str:
        for name in sorted(self._changed):
            if is_read_on_load(name) or (
                self._preloaded and name in self._preloaded.variables_read
            ):
                return f"changes {name}"
        if self._logger.disabled or type(self._logger) is not logging.getLoggerClass():
            return "configures logging"
        if os.sched_getaffinity(0) != self._processors:
            return "changes its CPU affinity"
        for folder in (each for each in sys.path if each not in self._path):
            if name := _find_library_in(folder) or _find_replaced(self._inherited, folder):
                return f"adds another {name} to sys.path"
        for finder in sys.meta_path:
            if finder is PathFinder:
                break
            if finder not in self._finders:
                return "installs an import hook"
        return _find_patch()

    def _write_report(self) -> None:
        report = ImportReport(tuple(sorted(self._changed)), self._conflict, tuple(self._indirect))
        # Without a report, later attempts start cold too.
        with suppress(OSError, UnicodeError), open(self._report, "wb") as file:
            file.write(msgspec.json.encode(report))


def _read_variables() -> dict[str, str]:
    return {**os.environ, FOLDER: os.getcwd()}


def _find_library_in(folder: str) -> str:
    for name in sorted(SHARED):
        spec = PathFinder.find_spec(name, [folder])
        if spec is not None and spec.origin is not None:
            return name
    return ""


def _find_replaced(modules: Sequence[str], folder: str) -> str:
    """Returns a loaded module that a fresh process would take from `folder` instead."""
    for name in modules:
        if "." not in name and PathFinder.find_spec(name, [folder]) is not None:
            loaded = getattr(sys.modules.get(name), "__spec__", None)
            first = PathFinder.find_spec(name)
            if loaded and loaded.has_location and first and first.origin != loaded.origin:
                return name
    return ""


def _find_patch() -> str:
    for name in (*SHARED, "sqlite3"):
        if name in sys.modules and getattr(sys.modules[name], "__name__", None) != name:
            return f"replaces the module {name}"
    for module, name in _PATCHABLE:
        origin = getattr(getattr(sys.modules.get(module), name, None), "__module__", None)
        if origin and package_of(origin) not in (*sys.stdlib_module_names, "grampus"):
            return f"patches {module}.{name}"
    return ""
