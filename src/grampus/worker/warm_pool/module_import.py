"""The parts of a fork server that has imported the user's module."""

from __future__ import annotations

import importlib
import os
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from grampus.domain.definition.import_path import import_path
from grampus.domain.definition.workflow_module import first_module
from grampus.system.syscalls import memfd_create
from grampus.tasks.cache import import_tracer
from grampus.tasks.cache.stamps import stamp, version
from grampus.tasks.failure import one_line
from grampus.tasks.startup.libraries import SHARED, package_of
from grampus.tasks.startup.workflow_import import import_workflow
from grampus.worker.warm_pool.import_watch import ImportWatch, file_state
from grampus.worker.warm_pool.library_files import LibraryFiles, is_library_importing
from grampus.worker.warm_pool.reseeding import keep_torch_seed

#: Each attempt repeats what the import has printed, up to this size per stream.
_MAX_PRINTED = 1 << 16


def _temporary_folders() -> tuple[str, str]:
    """Returns that of other programs, and that of `tempfile`."""
    given = os.path.abspath(os.environ.get("TMPDIR") or "/tmp")
    return given, getattr(sys.modules.get("tempfile"), "tempdir", None) or given


class ModuleImport:
    def __init__(self, module: str, bundle: str) -> None:
        self._module, self._bundle = module, bundle
        self.watch = ImportWatch(module, bundle, import_tracer.pause)
        self.library_files = LibraryFiles(bundle)
        #: What the import wrote to each stream.
        self.printed: dict[int, bytes] = {}
        #: The packages that were looked for, other than by the import of a shared library.
        self._wanted: list[str] = []

    @property
    def setting(self) -> object:
        modules = map(sys.modules.get, (first_module(self._module, os.environ), self._module))
        of_workflow, own = (getattr(each, "GRAMPUS_WARM", None) for each in modules)
        return False if of_workflow is False else own

    def run(self) -> str:
        """Returns why attempts cannot share the module, or "". If the import fails, the user sees
        the error in an attempt."""
        sys.path[:0] = import_path(self._bundle, os.environ)
        sys.meta_path.insert(0, self)
        temporary = _temporary_folders()
        folder, tracer = os.getcwd(), import_tracer.start()
        try:
            with self._capturing(1), self._capturing(2), self.watch.watching():
                import_workflow(os.environ)
                importlib.import_module(self._module)
        except BaseException as error:
            traceback.print_exc()
            return one_line(error)
        sys.meta_path[:] = [each for each in sys.meta_path if each is not self]
        if self.watch.has_seeded_torch:
            keep_torch_seed()
        import_tracer.pause(False)
        effect = self._record_files(import_tracer.finish(tracer))
        if self.setting is False:
            return "it sets GRAMPUS_WARM = False"
        if any(map(os.path.exists, self.library_files.temporary_folders)):
            return "its import makes a temporary folder, which attempts would share"
        if _temporary_folders() != temporary:  # A fork would get its attempt's folder instead.
            return "its import chooses a temporary folder"
        if self.setting is True:
            self.printed.clear()
            return ""
        reason = self._find_difference(folder) or effect
        return f"{reason}; see GRAMPUS_WARM" if reason else ""

    def _record_files(self, observed: dict[str, Any]) -> str:
        """Adds what compiled code has read. Returns what each attempt has to do itself, or ""."""
        if doubt := observed.get("doubt"):
            # Without ptrace, only the reads of Python code are known.
            return "" if doubt == import_tracer.UNAVAILABLE else f"on import, {doubt}"
        effect = "its import uses the network" if observed["uses_network"] else ""
        for path in filter(self.library_files.counts, observed["listings"]):
            self.watch.files_read.setdefault(path, file_state(path))
        for path in filter(self.library_files.counts, observed["paths"]):
            if not os.path.isdir(path):
                self.watch.files_read.setdefault(path, file_state(path))
            kind, status = stamp(path)
            if (kind, version(status)) != observed["paths"][path]:
                effect = f"{path} changes while it is imported"
        return effect

    def _find_difference(self, folder: str) -> str:
        """Returns how a fork could differ from a fresh process, or ""."""
        if self.watch.effect is not None:
            return f"its import {self.watch.effect}"
        for name in self._wanted:
            if name in sys.modules and not self._is_own(name):
                return f"it imports {name}, which isn't known to be safe in a fork"
        if os.getcwd() != folder:
            return "its import changes the working directory"
        if any(len(text) > _MAX_PRINTED for text in self.printed.values()):
            return "its import prints too much"
        return ""

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        """As the first finder, it sees every module that is imported."""
        # The test of a shared library covers what it imports itself.
        if not _is_trusted(name) and not is_library_importing():
            self._wanted.append(name)

    def _is_own(self, name: str) -> bool:
        variables = getattr(sys.modules[name], "__dict__", {})
        file = variables.get("__file__")  # A namespace package has none, and no code either.
        return not file or file.startswith(f"{self._bundle}/") or name == self._module

    @contextmanager
    def _capturing(self, stream: int) -> Iterator[None]:
        original, memory = os.dup(stream), memfd_create("printed")
        os.dup2(memory, stream)
        try:
            yield
        finally:
            sys.stdout.flush()
            sys.stderr.flush()
            if text := os.pread(memory, _MAX_PRINTED + 1, 0):
                self.printed[stream] = text
            os.dup2(original, stream)
            os.close(original)
            os.close(memory)


def _is_trusted(module: str) -> bool:
    package = package_of(module)
    is_standard = package in sys.stdlib_module_names or package.startswith("_sysconfigdata")
    return is_standard or package in SHARED or package == "grampus"
