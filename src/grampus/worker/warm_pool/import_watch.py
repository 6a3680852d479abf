"""Detects modules whose import depends on time, chance or the identity of the process.

All forks of a fork server share what the import has computed. With `TODAY = date.today()` they
would use yesterday's date, and with `PATH = f"/tmp/part-{os.getpid()}"` write to the same file.
Such modules must start cold.

Only calls by the user's code count, direct or through functions that it calls. The imports of
libraries are not watched and run at full speed, and calls that only write to a log are ignored.
Calls by compiled code (numpy, pandas) are invisible to the profile function. To detect them, the
user's code is searched for names of clocks, and the global random number generators of numpy and
PyTorch are compared before and after the import.

Files that the user's code reads during the import are recorded with their state: when one has
changed, attempts start cold.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from importlib.machinery import SourceFileLoader
from types import FrameType, ModuleType
from typing import Any

from grampus.system.clocks import clock_of, named_clock
from grampus.worker.warm_pool.torch_generator import TORCH_GENERATOR, gives_random_seed

_PER_PROCESS = (os.getpid, os.getppid, os.urandom)
#: The code that `os.environ` runs when a variable is read. An attempt has GRAMPUS_ variables of its
#: own.
_GET_VARIABLE = type(os.environ).__getitem__.__code__
#: The position of numpy's global generator until it is used or given a seed.
_UNUSED_POSITION = 623
_LOADER: Any = SourceFileLoader
_READ_EVENTS = ("open", "os.listdir", "os.scandir")
#: Time of the last change in ns, size in bytes, and inode; None if the file does not exist.
FileState = tuple[int, int, int] | None


def file_state(path: str) -> FileState:
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size, found.st_ino


class ImportWatch:
    """A context manager that watches an import. Use it on the thread that runs the import."""

    def __init__(
        self, module: str, bundle: str, on_library: Callable[[bool], None] = lambda _: None
    ) -> None:
        """`on_library` gets True when the import of a library begins, and False when the user's
        code continues."""
        self._on_library, self._is_in_library = on_library, False
        self._module = module
        self._bundle = f"{bundle}/"
        #: The first volatile call, as "FUNCTION in FILE:LINE"; empty if there was none.
        self.volatile_call = ""
        #: Files and folders that were read, with their state at that time.
        self.files_read: dict[str, FileState] = {}
        #: The temporary folders that were made, also by libraries.
        self.temporary_folders: list[str] = []
        #: A clock that the user's code names. It counts if no volatile call was seen.
        self._named = ""
        self._over = False
        self._position = _UNUSED_POSITION

    def __enter__(self) -> ImportWatch:
        run = SourceFileLoader.exec_module

        def exec_module(loader: SourceFileLoader, module: ModuleType) -> None:
            before, was_in_library = sys.getprofile(), self._is_in_library
            is_own = self._is_own(loader.path, module.__name__)
            self._set_in_library(not is_own)
            sys.setprofile(self._on_profile_event if is_own else None)
            try:
                run(loader, module)
            finally:
                sys.setprofile(before)
                self._set_in_library(was_in_library)
            if module.__name__ == "torch":
                TORCH_GENERATOR.record_state()

        _LOADER.exec_module = exec_module
        self._position = _numpy_position()
        TORCH_GENERATOR.record_state()
        sys.addaudithook(self._on_audit_event)  # An audit hook cannot be removed.
        return self

    def __exit__(self, *_: object) -> None:
        self._over = True
        del _LOADER.exec_module  # Restores the inherited method.
        if _numpy_position() not in (self._position, _UNUSED_POSITION):
            self._named = self._named or "numpy.random"
        if TORCH_GENERATOR.check_import():
            self._named = self._named or "PyTorch's generator"
        self.volatile_call = self.volatile_call or self._named

    def _set_in_library(self, is_in_library: bool) -> None:
        if is_in_library != self._is_in_library:
            self._is_in_library = is_in_library
            self._on_library(is_in_library)

    def _is_own(self, file: str, name: str | None) -> bool:
        """Returns True if a file or module belongs to the user's bundle."""
        return file.startswith(self._bundle) or name == self._module

    def _on_profile_event(self, frame: FrameType, event: str, called: Any) -> None:
        if event == "call":
            # Without a seed the generator chooses a random one. A fork loses the global one's seed.
            if frame.f_code.co_name == "seed" and frame.f_globals.get("__name__") == "random":
                is_global = frame.f_locals.get("self") is frame.f_globals.get("_inst")
                if is_global or frame.f_locals.get("a") is None:
                    self._record_call(frame, "random.seed")
            elif frame.f_code is _GET_VARIABLE:
                if str(name := frame.f_locals.get("key")).startswith("GRAMPUS_"):
                    self._record_call(frame, str(name))
            elif self._is_own(frame.f_code.co_filename, frame.f_globals.get("__name__")):
                if clock := named_clock(frame.f_code):
                    self._named = f"{clock} in {os.path.basename(frame.f_code.co_filename)}"
        elif event == "c_call" and (
            called in _PER_PROCESS
            or clock_of(called)
            or _is_random_draw(called)
            or gives_random_seed(called)
        ):
            self._record_call(frame, called.__name__)

    def _on_audit_event(self, event: str, args: tuple[Any, ...]) -> None:
        """Records files that the user's code reads, and temporary folders."""
        if not self._over and event == "tempfile.mkdtemp":
            self.temporary_folders.append(args[0])
        if not self._over and event == "sqlite3.connect":  # SQL has its own clock and generator.
            self._record_call(sys._getframe(), "SQLite")
        if self._over or event not in _READ_EVENTS or not args or not isinstance(args[0], str):
            return
        flags = args[2] if event == "open" and len(args) > 2 else os.O_RDONLY
        if not isinstance(flags, int) or flags & os.O_ACCMODE != os.O_RDONLY:
            return
        path = os.path.abspath(args[0])
        # Files that the kernel generates have no state to compare, but /dev/shm has real files.
        if path.startswith(("/proc/", "/dev/")) and not path.startswith("/dev/shm/"):
            return
        if not path.startswith(self._bundle) and self._user_location(sys._getframe()):
            self.files_read.setdefault(path, file_state(path))

    def _record_call(self, frame: FrameType, what: str) -> None:
        if not self.volatile_call and (place := self._user_location(frame)):
            self.volatile_call = f"{what} in {place}"

    def _user_location(self, frame: FrameType | None) -> str:
        """Returns FILE:LINE of the user's code in the call stack; empty if a library made the call
        by itself."""
        while frame is not None:
            file, name = frame.f_code.co_filename, frame.f_globals.get("__name__")
            if file.startswith("<frozen importlib") or name == "logging":
                return ""
            if self._is_own(file, name):
                return f"{os.path.basename(file)}:{frame.f_lineno}"
            frame = frame.f_back
        return ""


def _numpy_position() -> int:
    """Returns the position of numpy's global random number generator."""
    module = sys.modules.get("numpy.random")
    return _UNUSED_POSITION if module is None else int(module.get_state()[2])


def _is_random_draw(called: Any) -> bool:
    """Returns True if this function draws from the generator of `random`. That module is not
    imported for this, because then each fork would seed it again."""
    generator = getattr(sys.modules.get("random"), "_inst", None)
    owner = getattr(called, "__self__", None)
    return generator is not None and owner is generator and called.__name__ != "seed"
