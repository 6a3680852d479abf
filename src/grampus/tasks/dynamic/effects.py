"""Notices when a workflow function, or the import of its module, does something that a replay could
change or repeat. Such a function is never suspended.

Audit events show files, sockets and processes. Clocks, randomness and environment variables have
none, so their functions are wrapped before the user's code is imported. Compiled libraries bypass
both (`compiled_calls.py`). What Grampus, logging and the imports of libraries do doesn't count.
"""

from __future__ import annotations

import datetime
import gc
import os
import platform
import random
import re
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from functools import partial, update_wrapper
from types import CodeType, FrameType
from typing import Any

from grampus.system.clocks import CLOCK_WORDS, CLOCKS, reads_clock
from grampus.tasks.dynamic.compiled_calls import TRANSPARENT, CompiledCalls

_CLOCK, _RANDOM, _FILE = "read a clock", "used randomness", "used a file"
_NETWORK, _PROCESS = "used the network", "started a process or a thread"
_IDENTITY = "read a value that differs between attempts"
_READS = frozenset(("open", "os.listdir", "os.scandir"))
_WRITES = "chmod chown link mkdir remove rename rmdir setxattr symlink truncate utime"
_STARTS = "exec fork forkpty posix_spawn system"
_SOCKETS = "bind connect getaddrinfo gethostbyname sendmsg sendto"
_EVENTS = {
    **{f"os.{name}": _FILE for name in _WRITES.split()},
    **{f"os.{name}": _PROCESS for name in _STARTS.split()},
    **{f"socket.{name}": _NETWORK for name in _SOCKETS.split()},
    "subprocess.Popen": _PROCESS,
    "_thread.start_new_thread": _PROCESS,
    "_thread.start_joinable_thread": _PROCESS,
    "socket.gethostname": _IDENTITY,
    "sqlite3.connect": "used SQLite",
    "os.kill": "sent a signal",
    "ctypes.dlsym": "used ctypes",
}
_WRAPPED = (
    (time, "monotonic monotonic_ns perf_counter perf_counter_ns process_time", _CLOCK),
    (time, "process_time_ns thread_time thread_time_ns", _CLOCK),
    (os, "times", _CLOCK),
    (time, "sleep", "called time.sleep()"),
    (os, "urandom getrandom", _RANDOM),
    (os, "getpid getppid getlogin uname cpu_count sched_getaffinity getloadavg", _IDENTITY),
    (platform, "uname", _IDENTITY),
    (os, "statvfs mkfifo mknod", _FILE),
    (uuid, "uuid1", _RANDOM),
    (random, "random getrandbits _urandom", _RANDOM),
    (vars(random)["_inst"], "random getrandbits", _RANDOM),
)
#: These packages only read code, or data that is installed with it.
_LOADERS = frozenset(("importlib", "_frozen_importlib", "linecache", "inspect", "zoneinfo", "pytz"))
_INSTALLED = re.compile(r"/(site-packages|dist-packages|zoneinfo|etc/localtime)/")
#: These read the clock and the process's id for their output. Their files and sockets do count.
_LOGGERS = frozenset(("logging", "loguru", "structlog", "rich", "tqdm"))
#: Variables only change the output or the speed of these. `shutil` reads the terminal's size.
_TUNED = _LOGGERS | TRANSPARENT | {"shutil"}
_LOOKUPS = frozenset(("environ", "environb", "getenv", "getenvb"))
#: A lookup in `os.environ` passes through these modules.
_MAPPING = frozenset(("os", "collections.abc", "_collections_abc", __name__))


class _Watched:
    """Stands in for a built-in function. Like that, it doesn't become a method in a class."""

    def __init__(self, function: Any, on_call: Callable[..., None]) -> None:
        update_wrapper(self, function)
        self._function, self._on_call = function, on_call

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        self._on_call(*args)
        return self._function(*args, **kwargs)

    def __eq__(self, other: object) -> bool:  # For `os.stat in os.supports_fd`.
        return other is self or other is self._function

    def __hash__(self) -> int:
        return hash(self._function)

    def __reduce__(self) -> Any:
        import pkgutil

        module = self._function.__module__ or "random"
        return pkgutil.resolve_name, (f"{module}:{self._function.__name__}",)


class _Effects:
    def __init__(self) -> None:
        self._first = ""
        self._package = ""
        #: The folders that a replay gets with the same content: its code, and received files.
        self._folders: tuple[str, ...] = ()
        self._compiled = CompiledCalls(self._is_users, self.notice)

    def watch(self, module: str, *folders: str | None) -> None:
        """Watches the rest of this process. `module` has the workflow function."""
        self._package = module.partition(".")[0]
        self._folders = tuple(os.path.join(each, "") for each in folders if each)
        for owner, names, what in _WRAPPED:
            _wrap(owner, names, partial(self.notice, what))
        for path in CLOCKS:
            if path.startswith("time."):
                _wrap(time, path.removeprefix("time."), partial(self._on_clock, path))
        _wrap(os, "stat lstat access readlink", self._on_status)
        self._wrap_methods()
        self._wrap_environment()
        sys.addaudithook(self._on_audit)

    def watch_fields(self, kind: type, *names: str) -> None:
        """Watches the fields of a class whose values differ between attempts."""

        def read(instance: object, name: str) -> object:
            if name in names:
                self.notice(_IDENTITY)
            return object.__getattribute__(instance, name)

        kind.__getattribute__ = read  # type: ignore[method-assign,assignment]

    def first(self) -> str:
        """Returns the first effect, such as "it read a clock at a.py:3", or ""."""
        if self._first:
            self._compiled.stop()
        else:
            self.record(self._compiled.find_named())
        if not self._first and _has_numpy_drawn():
            self.record("it used numpy.random")
        if getattr(sys.modules.get("grampus.tasks.tracking.metric_writer"), "_writers", None):
            self.record("it logs metrics")
        return self._first

    def record(self, effect: str) -> None:
        self._first = self._first or effect

    def notice(self, what: str, *_: object) -> None:
        """Records an effect if the user's code has caused it."""
        frame: FrameType | None = sys._getframe(1)
        while frame is not None and not self._first:
            module, file = str(frame.f_globals.get("__name__")), frame.f_code.co_filename
            if module == "grampus.sdk.dynamic.params":
                self.record(f"the model of a param {what}")
            elif _is_exempt(module, what):
                return
            elif self._is_users(frame):
                self.record(f"it {what} at {os.path.basename(file)}:{frame.f_lineno}")
            elif module.startswith("asyncio.") and frame.f_code.co_name != "time":
                if what in (_CLOCK, _IDENTITY):
                    return
            frame = frame.f_back

    def _is_users(self, frame: FrameType) -> bool:
        if frame.f_code.co_filename.startswith(self._folders):
            return True
        return str(frame.f_globals.get("__name__")).partition(".")[0] == self._package

    def _wrap_environment(self) -> None:
        kind: Any = type(os.environ)
        get, iterate = kind.__getitem__, kind.__iter__

        def watched_get(variables: object, name: str | bytes) -> object:
            value = None
            try:
                return (value := get(variables, name))
            finally:
                if isinstance(name, str | bytes):
                    self._on_variable(f"variable {os.fsdecode(name)}", is_set=value is not None)

        def watched_iterate(variables: object) -> Iterator[object]:
            self._on_variable("variables", is_set=True)
            yield from iterate(variables)

        kind.__getitem__, kind.__iter__ = watched_get, watched_iterate

    def _on_variable(self, what: str, is_set: bool) -> None:
        """Libraries look for many optional settings, so only those that they find count."""
        frame = sys._getframe(1)
        while frame.f_globals.get("__name__") in _MAPPING and frame.f_back is not None:
            if frame.f_code.co_name == "setdefault":
                return
            frame = frame.f_back
        package = str(frame.f_globals.get("__name__")).partition(".")[0]
        # Compiled code has no frames, so its lookups seem to come from its caller.
        is_direct = self._is_users(frame) and not _LOOKUPS.isdisjoint(frame.f_code.co_names)
        if is_direct or (is_set and package not in _TUNED):
            self.notice(f"read the environment {what}")

    def _wrap_methods(self) -> None:
        seed = random.Random.seed

        def watched_seed(generator: random.Random, a: Any = None, version: int = 2) -> None:
            if a is None:
                self.notice(_RANDOM)
            seed(generator, a, version)

        random.Random.seed = watched_seed  # type: ignore[method-assign,assignment]
        for kind in (datetime.date, datetime.datetime):
            # Built-in classes refuse `setattr`, and a subclass would change the user's values.
            (methods,) = gc.get_referents(vars(kind))
            for name in CLOCK_WORDS & methods.keys():
                methods[name] = classmethod(_Watched(methods[name], partial(self.notice, _CLOCK)))
        getattr(sys, "_clear_internal_caches", sys._clear_type_cache)()

    def _on_clock(self, path: str, *args: object) -> None:
        if reads_clock(path, args):
            self.notice(_CLOCK)

    def _on_status(self, path: object = None, *_: object) -> None:
        """`Path(__file__).resolve()` also looks at the folders above the code."""
        name = _as_folder(path)
        if not self._is_constant(name) and not any(each.startswith(name) for each in self._folders):
            self.notice(_FILE)

    def _is_constant(self, path: str) -> bool:
        return path.startswith(self._folders) or _INSTALLED.search(path) is not None

    def _on_audit(self, event: str, args: tuple[Any, ...]) -> None:
        if event in _EVENTS:
            self.notice(_EVENTS[event])
        elif event in _READS:
            writes = event == "open" and args[2] & (os.O_WRONLY | os.O_RDWR | os.O_CREAT)
            if writes or not self._is_constant(_as_folder(args[0])):
                self.notice(_FILE)
        elif event == "import" and args[1]:  # Only extension modules come with their file.
            if not self._first:
                self._compiled.on_extension(args[0].partition(".")[0])
        elif event == "exec" and isinstance(code := args[0], CodeType):
            if code.co_filename.startswith(self._folders) and _names_numpy_clock(code):
                self.record(f"{os.path.basename(code.co_filename)} reads a clock with NumPy")


def _wrap(owner: object, names: str, on_call: Callable[..., None]) -> None:
    for name in names.split():
        if hasattr(owner, name):
            setattr(owner, name, _Watched(getattr(owner, name), on_call))


def _is_exempt(module: str, what: str) -> bool:
    package = module.partition(".")[0]
    if package != "grampus":
        return package in _LOADERS or (package in _LOGGERS and what in (_CLOCK, _IDENTITY))
    if module in (__name__, CompiledCalls.__module__):
        return False
    if module == "grampus.sdk.dynamic.current":  # `now()` during the import is real.
        return False
    return what != _NETWORK or ".dynamic." in module  # The requests of a `Client` count.


def _as_folder(path: object) -> str:
    """Returns the absolute path with a final slash, or "?" for a descriptor."""
    try:
        return os.path.join(os.path.abspath(os.fsdecode(path)), "")  # type: ignore[arg-type]
    except (TypeError, OSError):
        return "?"


def _names_numpy_clock(code: CodeType) -> bool:
    words = [each for each in (*code.co_names, *code.co_consts) if isinstance(each, str)]
    if any(each.startswith(("datetime64", "busday_")) for each in words):
        if not CLOCK_WORDS.isdisjoint(each for each in code.co_consts if isinstance(each, str)):
            return True
    return any(_names_numpy_clock(each) for each in code.co_consts if isinstance(each, CodeType))


def _has_numpy_drawn() -> bool:
    """numpy's global generator always begins with this word and position."""
    if (module := sys.modules.get("numpy.random")) is None:
        return False
    state = module.get_state(legacy=False)["state"]
    return "key" not in state or (state["key"][0], state.get("pos")) != (0x80000000, 623)


EFFECTS = _Effects()
