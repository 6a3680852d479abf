"""Keeps track of exit handlers, and reports those that fail or come too late.

Only a handler that a library has registered for itself may wait for the end of the process. Any
other may hold the unsaved work of a step. In a workflow that was published without the rules of
data, one from an import inside a step's function can't wait either.
"""

from __future__ import annotations

import atexit
import errno
import os
import signal
import sys
import weakref
from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from types import FrameType, FunctionType
from typing import Any

from grampus.tasks.failure import one_line
from grampus.tasks.reuse.run.messages import HandlersRan, Problem, describe_late_write
from grampus.tasks.secret_values import held
from grampus.tasks.shared_state.origin import importing_library, is_within
from grampus.tasks.tracebacks.user_traceback import user_traceback

#: In characters. The worker may add a few words, and must stay within `process_use.MAX_TEXT`.
_MAX_TEXT, _MAX_NAME = 250, 80
_finalize: Any = weakref.finalize


class _Handler:
    """Stands in for a function in `atexit`, which holds the only reference to it."""

    def __init__(self, owner: ExitHandlers, function: Callable[..., Any], library: str) -> None:
        self._owner, self.function, self.library = owner, function, library

    def __call__(self, /, *args: Any, **kwargs: Any) -> None:
        self._owner.call(self, args, kwargs)

    def __eq__(self, other: object) -> bool:
        return bool(self.function == other)  # For `atexit.unregister`.

    __hash__ = object.__hash__

    def __repr__(self) -> str:
        return repr(self.function)


class ExitHandlers:
    """Make it once, before any library or code of the user is imported."""

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self._send: Callable[[Problem | HandlersRan], object] = lambda _: None
        atexit.register(lambda: self._send(HandlersRan()))  # The first one runs last.
        self._handlers = weakref.WeakValueDictionary[int, _Handler]()
        #: The finalizers that libraries have made on import.
        self._of_libraries: dict[object, str] = {}
        self._has_earlier_steps = self._is_late = self._is_watching = False
        #: True from the call of a step's function until the next step begins.
        self.is_in_function = False
        self._is_terminating = False
        os.register_at_fork(after_in_child=self._forget_signal)
        register: Callable[..., Any] = atexit.register
        initialize = _finalize.__init__

        @wraps(register)
        def register_handler(function: Any, /, *args: Any, **kwargs: Any) -> Any:
            if not callable(function):
                return register(function)
            is_weakref = getattr(function, "__self__", None) is _finalize
            library = "weakref" if is_weakref else importing_library(self.folder)
            if not (library or args or kwargs or self.is_in_function):
                library = _library_of(function, sys._getframe(1), self.folder)
            handler = _Handler(self, function, library)
            self._handlers[id(handler)] = handler
            register(handler, *args, **kwargs)
            return function

        @wraps(initialize)
        def initialize_finalizer(finalizer: object, /, *args: Any, **kwargs: Any) -> None:
            initialize(finalizer, *args, **kwargs)
            if library := importing_library(self.folder):
                self._of_libraries[finalizer] = library

        atexit.register, _finalize.__init__ = register_handler, initialize_finalizer

    def connect(self, folder: str, send: Callable[[Problem | HandlersRan], object]) -> None:
        """Takes the folder of the steps, and the way to their shim. A fork server has neither."""
        self.folder, self._send = folder, send

    def run_on_sigterm(self) -> None:
        """Lets libraries save the work of earlier steps if this one times out or is cancelled."""
        if self.libraries() and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
            signal.signal(signal.SIGTERM, self._terminate)

    def _terminate(self, number: int, _frame: FrameType | None) -> None:
        if signal.getsignal(number) != self._terminate:
            return  # The step's own handler has passed the signal on, and decides how it ends.
        signal.signal(number, signal.SIG_DFL)
        try:
            self._is_terminating = True
            self.before_exit(has_earlier_steps=True, is_clean=False, is_late=False)
            atexit._run_exitfuncs()
            sys.stdout.flush()
        finally:
            signal.raise_signal(number)

    def _forget_signal(self) -> None:
        if signal.getsignal(signal.SIGTERM) == self._terminate:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)

    def describe_urgent(self) -> str:
        """Names a handler that has to run before the step's commit, or returns ""."""
        urgent = [each.function for each in self._handlers.values() if not each.library]
        for finalizer, info in list(_finalize._registry.items()):
            if info.atexit and finalizer not in self._of_libraries:
                urgent.append(info.func)
        if not urgent:
            return ""
        name = shortened(_name(urgent[0]))[:_MAX_NAME]
        return f"the exit handler {name} had to run before its commit"

    def libraries(self) -> tuple[str, ...]:
        """Returns those whose handlers wait. Python's and ours have nothing to save by then."""
        names = {handler.library for handler in self._handlers.values()}
        return tuple(sorted(names - sys.stdlib_module_names - {"", "grampus"}))

    def before_exit(self, *, has_earlier_steps: bool, is_clean: bool, is_late: bool) -> None:
        """`is_clean` says that the last step has left no work, so that even a destructor's write
        may be an earlier step's. `is_late` says that the last step has been reported, too."""
        self._forget_signal()
        self._has_earlier_steps = has_earlier_steps
        self._is_late, self._is_watching = is_late, is_clean
        if has_earlier_steps or is_late:
            sys.addaudithook(self._on_event)

    def call(self, handler: _Handler, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        if self._is_terminating and handler.library not in self.libraries():
            return  # SIGTERM skips the step's own handlers in any process.
        is_shared = self._has_earlier_steps and handler.library not in ("", "weakref")
        was_watching, self._is_watching = self._is_watching, self._is_watching or is_shared
        try:
            handler.function(*args, **kwargs)
        except BaseException as error:
            name = _name(handler.function)
            self._send(Problem(f"the exit handler {name} failed: {shortened(one_line(error))}"))
            sys.stderr.write(f"Exception ignored in atexit callback: {handler!r}\n")
            sys.stderr.write(user_traceback(error))
        finally:
            self._is_watching = was_watching

    def _on_event(self, event: str, args: tuple[Any, ...]) -> None:
        if not self._is_watching:
            return
        path = ""
        with suppress(Exception):  # Python may have taken this module apart by now.
            if path := self._written_path(event, args):
                self._send(Problem(describe_late_write(shortened(path))))
        if path and self._is_late:  # Another task may have a folder at this path by now.
            raise PermissionError(errno.EACCES, "its step has been committed", path)

    def _written_path(self, event: str, args: tuple[Any, ...]) -> str:
        """Returns the path in the steps' folder that an audit event writes to, or ""."""
        if event == "os.rename":
            given = args[1]
        elif event == "os.mkdir" or (event == "open" and args[2] & os.O_ACCMODE):
            given = args[0]
        elif event == "sqlite3.connect" and args[0] not in ("", ":memory:"):
            given = args[0]
        else:
            return ""
        path = os.fsdecode(given)
        if self._is_late and not os.path.isabs(path):
            return path
        is_own = is_within(os.path.abspath(path), self.folder)
        return os.path.relpath(path, self.folder) if is_own else ""


def _library_of(function: object, caller: FrameType, project: str) -> str:
    """Returns the library if `caller` is registering a top-level function of its own module. Some
    put that off until their first use, and it belongs to no object of the project."""
    if (
        isinstance(function, FunctionType)
        and caller.f_globals is function.__globals__
        and function.__qualname__.isidentifier()
        and not is_within(caller.f_code.co_filename, project)
    ):
        return function.__module__.partition(".")[0]
    return ""


def shortened(text: str) -> str:
    """Masks secrets first, because a part of one wouldn't be recognized later."""
    if text and held().values:
        from grampus.tasks.masking.masks import Masks

        text = Masks(held().values).mask_text(text)
    return text[:_MAX_TEXT].encode(errors="replace").decode()


def _name(function: object) -> str:
    name = getattr(function, "__qualname__", type(function).__name__)
    module = getattr(function, "__module__", None)
    return f"{module}.{name}" if module else name
