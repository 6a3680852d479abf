"""Undoes what the function of a task has changed in its process, before the next attempt.

That is the environment variables, the working directory, the umask, `sys.stdout` and `sys.stderr`,
the alarm, the handlers of the signals that end an attempt, and which warnings were shown. What an
import has changed stays, because no module is imported twice.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import os
import sys
import time
from collections.abc import Coroutine, Mapping
from contextlib import suppress
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from grampus.tasks.reuse.event_loop import SharedLoop

_SIGNALS = (_signal.SIGTERM, _signal.SIGINT, _signal.SIGALRM)


class Snapshot(NamedTuple):
    """The state after the import of the task's module."""

    cwd: str
    umask: int
    streams: tuple[Any, Any]
    handlers: list[Any]


class ProcessState:
    """The state of this process. Make it once, before any code of the user runs."""

    has_import_path = False
    keeps_globals = True

    def __init__(self) -> None:
        self._cwd = os.getcwd()
        self._variables = Variables()
        self._snapshot: Snapshot | None = None
        self._loop: SharedLoop | None = None

    def begin(self, variables: Mapping[str, str | None]) -> None:
        """Begins a further attempt, in which these variables differ from the last one."""
        os.chdir(self._cwd)
        self._variables.update(variables)

    def on_import(self) -> None:
        """Called just before the function. The runner has set `env` and `cwd` of the task by then,
        which the import may have changed in the first attempt."""
        if self._snapshot is None:
            umask = os.umask(0)
            os.umask(umask)
            handlers = [_signal.getsignal(number) for number in _SIGNALS]
            self._snapshot = Snapshot(os.getcwd(), umask, (sys.stdout, sys.stderr), handlers)
            return
        self._variables.repeat_imports()
        if self._snapshot.cwd != self._cwd:
            os.chdir(self._snapshot.cwd)

    def run_coroutine(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        if self._loop is None:
            from grampus.tasks.reuse.event_loop import SharedLoop

            self._loop = SharedLoop()
        return self._loop.run(coroutine)

    def restore(self) -> str:
        """Undoes the changes of an attempt, and flushes its output. Returns why that is impossible,
        or "". Raises ValueError if it has closed a stream."""
        snapshot = self._snapshot
        if snapshot is None:
            return "its import did not finish"
        if self._loop is not None and self._loop.is_closed:
            return "it left asyncio tasks running"
        _flush_log_handlers()
        if warnings := sys.modules.get("warnings"):
            with warnings.catch_warnings():
                pass  # This makes Python forget which warnings it has shown.
        _signal.setitimer(_signal.ITIMER_REAL, 0)
        for number, handler in zip(_SIGNALS, snapshot.handlers, strict=True):
            if handler is not None and _signal.getsignal(number) != handler:
                _signal.signal(number, handler)
        os.umask(snapshot.umask)
        self._variables.restore()
        if (sys.stdout, sys.stderr) != snapshot.streams:
            _flush(sys.stdout, sys.stderr)
            sys.stdout, sys.stderr = snapshot.streams
        _flush(sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__)
        return ""


def _flush_log_handlers() -> None:
    """Flushes handlers that buffer their records, as `logging.shutdown` does at the exit."""
    for reference in getattr(sys.modules.get("logging"), "_handlerList", [])[::-1]:
        handler = reference()
        if handler is not None and getattr(handler, "flushOnClose", True):
            with suppress(Exception):  # The attempt has its result already.
                handler.flush()


def _flush(*streams: Any) -> None:
    for stream in streams:
        if hasattr(stream, "flush"):
            stream.flush()


class Variables:
    """Watches changes of environment variables. `os.environ` makes them by `os.putenv` and
    `os.unsetenv`, which are replaced for that."""

    def __init__(self) -> None:
        self._given: dict[bytes, bytes | None] = dict(os.environb)
        #: The values that imports have set, also those within a function; None for a removal.
        self._imported: dict[bytes, bytes | None] = {}
        self._changed: set[bytes] = set()
        put, unset = os.putenv, os.unsetenv

        def putenv(name: Any, value: Any, /) -> None:
            put(name, value)
            self._on_change(os.fsencode(name), os.fsencode(value))

        def unsetenv(name: Any, /) -> None:
            unset(name)
            self._on_change(os.fsencode(name), None)

        os.putenv, os.unsetenv = putenv, unsetenv
        self._is_watching = True

    def _on_change(self, name: bytes, value: bytes | None) -> None:
        if self._is_watching:
            self._changed.add(name)
            if _is_importing():
                self._imported[name] = value

    def update(self, variables: Mapping[str, str | None]) -> None:
        """Sets variables that the worker gives to the next attempt."""
        for name, text in variables.items():
            key = name.encode()
            self._given[key] = value = None if text is None else os.fsencode(text)
            self._set(key, value)

    def repeat_imports(self) -> None:
        """Sets variables again that imports have set, and that were changed since `restore`."""
        for name in self._changed.intersection(self._imported):
            self._set(name, self._imported[name])

    def restore(self) -> None:
        for name in self._changed:
            self._set(name, self._imported.get(name, self._given.get(name)))
        self._changed.clear()

    def _set(self, name: bytes, value: bytes | None) -> None:
        self._is_watching = False
        try:
            if value is not None:
                os.environb[name] = value
            elif os.environb.pop(name, None) is None:
                os.unsetenv(name)
            if name == b"TZ":
                time.tzset()
        finally:
            self._is_watching = True


def _is_importing() -> bool:
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        if frame.f_code.co_filename == "<frozen importlib._bootstrap>":
            return True
        frame = frame.f_back
    return False
