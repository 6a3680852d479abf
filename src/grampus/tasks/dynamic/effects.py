"""Notices when a workflow function, or the import of its module, does something that a replay could
change or repeat. Such a function is never suspended.

Audit events show files, sockets and processes. Clocks and randomness have none, so their functions
are wrapped before the user's code is imported. Compiled libraries bypass both, so calling one
counts unless it is known. What Grampus, logging and the imports of libraries do doesn't count.
"""

from __future__ import annotations

import datetime
import gc
import os
import random
import re
import sys
import time
import uuid
from collections.abc import Callable
from functools import cache, partial, update_wrapper
from types import CodeType, FrameType
from typing import Any

from grampus.system.clocks import CLOCK_WORDS, CLOCKS, reads_clock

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
    (time, "sleep", "called time.sleep()"),
    (os, "urandom getrandom", _RANDOM),
    (os, "getpid uname", _IDENTITY),
    (os, "statvfs", _FILE),
    (uuid, "uuid1", _RANDOM),
    (random, "random getrandbits _urandom", _RANDOM),
    (vars(random)["_inst"], "random getrandbits", _RANDOM),
)
#: These packages only read code, or data that is installed with it.
_LOADERS = frozenset(("importlib", "_frozen_importlib", "linecache", "inspect", "zoneinfo", "pytz"))
_INSTALLED = re.compile(r"/(site-packages|dist-packages|zoneinfo|etc/localtime)/")
#: These read the clock and the process's id for their output. Their files and sockets do count.
_LOGGERS = frozenset(("logging", "loguru", "structlog", "rich", "tqdm"))
#: Compiled libraries that use files, clocks and randomness through Python or numpy.
_TRANSPARENT = frozenset((
    "numpy", "pandas", "scipy", "sklearn", "pydantic_core", "msgspec", "orjson", "yaml",
    "markupsafe",
))  # fmt: skip
#: Of these, only some functions count. polars returns the rows of several in a random order.
_UNREPEATABLE = {
    "pyarrow": re.compile(r"read|write|open|dataset|_resolve_filesystem|random|aggregate"),
    "polars": re.compile(
        r"(read|scan|write|sink)_|(de)?serialize|sample|shuffle|unique|group_by|join|value_counts"
        r"|mode|top_k|bottom_k|sql|execute"
    ),
}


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
        self._compiled: set[str] = set()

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
            elif file.startswith(self._folders) or module.partition(".")[0] == self._package:
                self.record(f"it {what} at {os.path.basename(file)}:{frame.f_lineno}")
            elif module.startswith("asyncio.") and frame.f_code.co_name != "time":
                if what in (_CLOCK, _IDENTITY):
                    return
            frame = frame.f_back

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
            self._on_extension(args[0].partition(".")[0])
        elif event == "exec" and isinstance(code := args[0], CodeType):
            if code.co_filename.startswith(self._folders) and _names_numpy_clock(code):
                self.record(f"{os.path.basename(code.co_filename)} reads a clock with datetime64")

    def _on_extension(self, package: str) -> None:
        """A profile function slows Python down, so it is only set once it is needed."""
        if package not in sys.stdlib_module_names and package not in _TRANSPARENT:
            self._compiled.add(_library_of(package))
            if not self._first:
                sys.setprofile(self._on_profile)

    def _on_profile(self, frame: FrameType, event: str, called: Any) -> None:
        if event == "call":
            module, name = frame.f_globals.get("__name__"), frame.f_code.co_name
        elif event == "c_call":
            module, name = called.__module__ or type(called.__self__).__module__, called.__name__
        else:
            return
        if self._first:
            sys.setprofile(None)
        elif (library := _library_of(str(module))) in self._compiled:
            if library not in _UNREPEATABLE:
                self.notice(f"called the compiled library {library}")
            elif _UNREPEATABLE[library].match(name):
                self.notice(f"called {name}() of {library}")


def _wrap(owner: object, names: str, on_call: Callable[..., None]) -> None:
    for name in names.split():
        if hasattr(owner, name):
            setattr(owner, name, _Watched(getattr(owner, name), on_call))


def _is_exempt(module: str, what: str) -> bool:
    package = module.partition(".")[0]
    if package != "grampus":
        return package in _LOADERS or (package in _LOGGERS and what in (_CLOCK, _IDENTITY))
    if module in (__name__, "grampus.sdk.dynamic.current"):  # `now()` during the import is real.
        return False
    return what != _NETWORK or ".dynamic." in module  # The requests of a `Client` count.


@cache
def _library_of(module: str) -> str:
    """Extensions are often in a package of their own, such as `_duckdb` or `psycopg_binary`."""
    return re.sub(r"^_|(_binary|_runtime|_c\b|\.).*", "", module)


def _as_folder(path: object) -> str:
    """Returns the absolute path with a final slash, or "?" for a descriptor."""
    try:
        return os.path.join(os.path.abspath(os.fsdecode(path)), "")  # type: ignore[arg-type]
    except (TypeError, OSError):
        return "?"


def _names_numpy_clock(code: CodeType) -> bool:
    if "datetime64" in code.co_names and any(word in code.co_consts for word in CLOCK_WORDS):
        return True
    return any(_names_numpy_clock(each) for each in code.co_consts if isinstance(each, CodeType))


def _has_numpy_drawn() -> bool:
    """numpy's global generator always begins with this word and position."""
    if (module := sys.modules.get("numpy.random")) is None:
        return False
    state = module.get_state(legacy=False)["state"]
    return "key" not in state or (state["key"][0], state.get("pos")) != (0x80000000, 623)


EFFECTS = _Effects()
