"""Finds the files that a fork server's libraries depend on. If one changes, the server is replaced.

Installed code counts only through its folder, or each attempt would check thousands of files.
"""

from __future__ import annotations

import os
import site
import sys
import sysconfig
from collections.abc import Iterable
from typing import Any

from grampus.tasks.cache.observer import is_machine_state
from grampus.tasks.startup.libraries import SHARED, package_of
from grampus.worker.warm_pool.import_watch import FileState, file_state

_GRAMPUS = os.path.abspath(__file__).rsplit("/", 3)[0]
_SYSTEM = ("/lib", "/lib64", "/usr/lib", "/usr/lib64")


def package_folders() -> dict[str, FileState]:
    """Returns the states of the folders that change when a package is installed or upgraded."""
    return {path: file_state(path) for path in site.getsitepackages()}


def is_library_importing() -> bool:
    """Returns True during the import of a shared library, or of Grampus."""
    frame: Any = sys._getframe()
    while frame := frame.f_back:
        if frame.f_code.co_name == "<module>":
            package = package_of(frame.f_globals.get("__name__", ""))
            if package in SHARED or package == "grampus":
                return True
    return False


class LibraryFiles:
    """Records from its creation until `finish`."""

    def __init__(self, bundle: str) -> None:
        self._packages = package_folders()
        folders = (*self._packages, sysconfig.get_path("stdlib"), bundle, _GRAMPUS, *_SYSTEM)
        self._ignored = tuple(f"{each}/" for each in folders)
        self._paths: set[str] = set()
        #: Those that any code has made meanwhile.
        self.temporary_folders: list[str] = []
        self._is_over = False
        sys.addaudithook(self._on_event)

    def _on_event(self, event: str, arguments: tuple[Any, ...]) -> None:
        if not self._is_over and event == "tempfile.mkdtemp":
            self.temporary_folders.append(arguments[0])
        if self._is_over or event not in ("open", "os.listdir", "os.scandir"):
            return
        path = arguments[0]
        if isinstance(path, str | os.PathLike) and not str(path).startswith(self._ignored):
            is_search = "importlib" in sys._getframe(1).f_globals.get("__name__", "")
            if not is_search and is_library_importing():
                self._paths.add(os.path.abspath(path))

    def finish(self, traced: Iterable[str]) -> dict[str, FileState]:
        """`traced` has further paths, from the cache's tracer."""
        self._is_over = True
        paths = self._paths | {path for path in traced if not os.path.isdir(path)}
        for name, module in list(sys.modules.items()):
            if package_of(name) in SHARED and (
                file := getattr(module, "__dict__", {}).get("__file__")
            ):
                paths.add(file)  # It may be on PYTHONPATH, or be installed as editable.
        if matplotlib := sys.modules.get("matplotlib"):  # It only opens these if they exist.
            paths |= {f"{matplotlib.get_configdir()}/{x}" for x in ("matplotlibrc", "stylelib")}
        return self._packages | {path: file_state(path) for path in paths if self.counts(path)}

    def counts(self, path: str) -> bool:
        """Returns False for installed code, the bundle, and the kernel's own files."""
        return not (f"{path}/".startswith(self._ignored) or is_machine_state(path))
