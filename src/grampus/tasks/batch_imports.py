"""Notices when an element of a batch has imported a module of the project, before it can change
the module's globals."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Any


@contextmanager
def watching_imports(bundle: str | None, on_import: Callable[[], None]) -> Iterator[None]:
    """Calls `on_import` once for a module and all those that it imports."""
    finder = _Finder(f"{bundle}/", on_import)
    if bundle is not None and PathFinder in sys.meta_path:
        sys.meta_path.insert(sys.meta_path.index(PathFinder), finder)
    try:
        yield
    finally:
        with suppress(ValueError):
            sys.meta_path.remove(finder)


class _Finder:
    """Comes right before `PathFinder`, and finds the same modules."""

    def __init__(self, prefix: str, on_import: Callable[[], None]) -> None:
        self._prefix, self._on_import = prefix, on_import
        #: The modules of the project that are being imported.
        self._running: list[ModuleType] = []

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path, target)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            if spec.loader.path.startswith(self._prefix):
                self._follow(spec.loader)
        return spec

    def _follow(self, loader: Any) -> None:
        def exec_module(module: ModuleType) -> None:
            vars(loader).pop("exec_module", None)
            self._running.append(module)
            try:
                loader.exec_module(module)
            finally:
                self._running.remove(module)
            if not self._running:
                self._on_import()

        loader.exec_module = exec_module
