"""The main loop of a process that runs the steps of one run.

After a step it only waits for the next one if nothing in it can hold unsaved work. Otherwise it
exits as any Python process does, and the step ends with it.
"""

from __future__ import annotations

import ctypes
import gc
import os
import sys
import tempfile
from collections.abc import Coroutine
from contextlib import suppress
from types import ModuleType
from typing import Any

import msgspec
from msgspec.structs import replace

from grampus.tasks import runner
from grampus.tasks.reuse.log_descriptors import LogDescriptors
from grampus.tasks.reuse.loop import MAX_DESCRIPTOR_GROWTH, MAX_MEMORY_GROWTH, find_leftovers
from grampus.tasks.reuse.process_state import ProcessState
from grampus.tasks.reuse.run.default_connection import DefaultConnection
from grampus.tasks.reuse.run.destructors import has_destructors
from grampus.tasks.reuse.run.exit_handlers import ExitHandlers, shortened
from grampus.tasks.reuse.run.import_statements import ImportStatements
from grampus.tasks.reuse.run.library_settings import (
    LibrarySettings,
    Loggers,
    has_stranded_connection,
    reset_event_loop,
)
from grampus.tasks.reuse.run.messages import (
    MAX_BYTES,
    Begin,
    Done,
    Exit,
    HandlersRan,
    Memory,
    Problem,
)
from grampus.tasks.reuse.run.open_files import find_open_file
from grampus.tasks.reuse.run.project_imports import SETTINGS, ProjectImports
from grampus.tasks.secret_values import receive_secrets
from grampus.tasks.spec import decode_spec

#: The part of its memory limit that a step may leave to the next one.
_LEFT_SHARE = 8
#: The collector's first threshold during the first import. With Python's own, it takes a tenth of
#: that time, and finds hardly any garbage.
_IMPORT_THRESHOLD = 250_007
_LIBC = ctypes.CDLL(None)
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Begin | Exit).decode


def serve(shim: int) -> int:
    """Returns the exit code of the last step. `shim` is the descriptor of the connection."""
    if secrets := os.environ.pop("GRAMPUS_SECRETS", ""):
        receive_secrets(int(secrets))  # They are the same in all its steps.
    code, _ = run_steps(shim)
    return code


def run_steps(shim: int, handlers: ExitHandlers | None = None) -> tuple[int, bool]:
    """Returns the exit code, and whether the imported objects may stay frozen. A fork passes the
    `handlers` of its fork server."""
    os.set_inheritable(shim, False)
    first = _decode(os.read(shim, MAX_BYTES))
    return Steps(shim, first.folder, handlers or ExitHandlers(first.folder)).run(first)


class Steps:
    keeps_globals = False

    def __init__(self, shim: int, folder: str, handlers: ExitHandlers) -> None:
        self._shim, self._folder, self._pid = shim, folder, os.getpid()
        self._shim_status = os.fstat(shim)
        self._logs, self._state = LogDescriptors(), ProcessState()
        self._handlers = handlers
        handlers.connect(folder, self._send)
        self._imports = ProjectImports(folder)
        self._libraries, self._loggers = LibrarySettings(folder), Loggers(folder)
        #: The libraries that the project has imported since the last function was called.
        self._new_libraries: list[ModuleType] = []
        ImportStatements(folder, self._on_library)
        self._duckdb = DefaultConnection()
        self._count = 0
        self.has_import_path = False
        self._holds_data = False
        #: True while it has no unsaved work that is known to be the last step's.
        self._is_clean = False
        #: After the first import: `ProjectImports.settings`, bytes of memory, and descriptors.
        self._settings = self._memory = self._descriptors = 0
        #: The number of modules whose objects the garbage collector skips.
        self._frozen = 0
        #: True while the collector may skip those objects at the exit too.
        self._may_stay_frozen = True
        self._threshold = gc.get_threshold()[0]
        gc.set_threshold(_IMPORT_THRESHOLD)

    def run(self, message: Begin | Exit) -> tuple[int, bool]:
        code = 0
        while isinstance(message, Begin):
            code = self._run_step(message)
            if os.getpid() != self._pid:
                return code, False
            message = Exit() if code else self._finish_step(message)
        if message.folder:
            with suppress(OSError):
                os.chdir(message.folder)
        is_frozen = self._may_stay_frozen and self._is_clean and not has_destructors(self._folder)
        if not is_frozen:
            gc.unfreeze()
        # Python frees the modules that we hold last, when destructors can't use any library.
        self._imports.globals.release()
        self._libraries = LibrarySettings(self._folder)
        self._handlers.before_exit(
            has_earlier_steps=self._count > 1, is_clean=self._is_clean, is_late=bool(message.folder)
        )
        return code, is_frozen

    def _run_step(self, step: Begin) -> int:
        self._count += 1
        self._is_clean = self._handlers.is_in_function = False
        if self._count > 1:
            self.has_import_path = True
            self._state.begin(step.variables)
            reset_event_loop()
        self._imports.seeds.reset()  # A fork's NumPy would look as if it had been given a seed.
        with open(os.environ["GRAMPUS_SPEC"], "rb") as file:
            spec = decode_spec(file.read())
        self._imports.datasets = [f"{self._folder}/{each}" for each in step.datasets]
        self._imports.scratch = spec.scratch
        code = runner.main(replace(spec, bundle=spec.bundle and self._folder), hooks=self)
        self._imports.kept.end_step()
        return code

    def on_import(self) -> None:
        """Called between the import of a step's module and the call."""
        if self._count == 1:
            self._settings, self._memory = self._imports.settings, _used_memory()
            self._freeze_imports()
            if gc.get_threshold()[0] == _IMPORT_THRESHOLD:  # The import may have set its own.
                gc.set_threshold(self._threshold)
            self._descriptors = len(os.listdir("/proc/self/fd"))
        if self._imports.settings == self._settings:  # Otherwise this would undo a new import.
            self._state.on_import()
        self._libraries.add([os, tempfile])  # Later, our own wrappers may be in them.
        self._libraries.add([*self._imports.globals.imported(), *self._new_libraries])
        self._new_libraries.clear()
        self._loggers.on_import()
        self._imports.kept.begin_step()
        self._handlers.is_in_function = True
        if self._count > 1:
            self._handlers.run_on_sigterm()

    def _on_library(self, module: ModuleType) -> None:
        if self._handlers.is_in_function:
            self._libraries.add([module])
        else:  # The top of a module may still configure it, for all steps.
            self._new_libraries.append(module)

    def _freeze_imports(self) -> None:
        """Keeps the collector from searching the objects of libraries after every step."""
        if self._frozen != len(sys.modules):
            self._frozen = len(sys.modules)
            self._may_stay_frozen = self._may_stay_frozen and not has_destructors(self._folder)
            gc.freeze()

    def run_coroutine(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        return self._state.run_coroutine(coroutine)

    def _finish_step(self, step: Begin) -> Begin | Exit:
        """Answers the shim, and returns what to do next."""
        try:
            reason = self._find_unsaved_work() or self._find_state(step) or self._clean_up(step)
        except Exception as error:  # The step has its result, and an exit is always safe.
            reason = f"its process couldn't be reset: {type(error).__name__}"
        searched = {path.partition("/")[0] for path in self._imports.lookups}
        memory = Memory(
            self._holds_data,
            self._settings > 0,
            self._handlers.libraries(),
            tuple(filter(str.isprintable, searched)),
        )
        if not self._send(Done(shortened(reason), memory)) or reason:
            return Exit()
        self._is_clean = True
        data = os.read(self._shim, MAX_BYTES)
        self._logs.attach()
        message: Begin | Exit = _decode(data) if data else Exit("/")
        return message

    def _find_unsaved_work(self) -> str:
        gc.collect()  # Destructors may save something.
        if has_stranded_connection():
            return "it left a connection open whose event loop is closed"
        self._freeze_imports()
        if reason := find_leftovers():
            return reason
        if reason := self._handlers.describe_urgent():
            return reason
        if path := find_open_file(map(int, os.listdir("/proc/self/fd")), self._folder):
            return f"it left {path} open"
        return ""

    def _find_state(self, step: Begin) -> str:
        """Returns what the next step would find different from a fresh process, or ""."""
        imports, changes = self._imports, self._imports.globals.compare()
        self._holds_data |= imports.has_read_data or (changes.has_cached and bool(step.datasets))
        self._holds_data |= any(
            path.startswith(f"{folder}/") for path in imports.lookups for folder in step.datasets
        )
        if imports.reason:
            return imports.reason
        if imports.settings != self._settings:
            return f"it imported a module that sets {SETTINGS}"
        if name := self._loggers.find_change() or self._libraries.find_change():
            return f"it changed {name}"
        if path := imports.find_used_temporary_path():
            return f"it wrote to the temporary path {path}, which the next step would share"
        if reason := changes.reason or imports.kept.find_prepared(imports.datasets):
            return reason
        return "it used the default connection of DuckDB" if self._duckdb.is_used() else ""

    def _clean_up(self, step: Begin) -> str:
        """Prepares the process to wait. Returns why it can't, or ""."""
        allowed = min(MAX_MEMORY_GROWTH, step.memory // _LEFT_SHARE or MAX_MEMORY_GROWTH)
        if _used_memory() - self._memory > allowed and hasattr(_LIBC, "malloc_trim"):
            _LIBC.malloc_trim(0)
        if _used_memory() - self._memory > allowed:
            return f"its process had grown by more than {allowed >> 20} MiB"
        descriptors = list(map(int, os.listdir("/proc/self/fd")))
        if len(descriptors) - self._descriptors > MAX_DESCRIPTOR_GROWTH:
            return f"it left more than {MAX_DESCRIPTOR_GROWTH} files or connections open"
        # A log handler may start a thread when it is flushed.
        if reason := self._state.restore() or find_leftovers():
            return reason
        _LIBC.fflush(None)
        self._logs.detach(descriptors)
        return ""

    def _send(self, message: Done | Problem | HandlersRan) -> bool:
        """Returns False in a fork, and if a step has closed the connection."""
        with suppress(OSError):
            is_open = os.path.samestat(os.fstat(self._shim), self._shim_status)
            if is_open and os.getpid() == self._pid:
                return os.write(self._shim, _encode(message)) > 0
        return False


def _used_memory() -> int:
    """Returns the resident bytes, without those of mapped files."""
    with open("/proc/self/statm", "rb", buffering=0) as file:
        _, resident, shared, *_ = map(int, file.read().split())
    return (resident - shared) * os.sysconf("SC_PAGE_SIZE")
