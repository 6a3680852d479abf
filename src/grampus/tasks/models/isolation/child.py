"""The model's process: runs the functions that its caller sends."""

from __future__ import annotations

import inspect
import io
import logging
import os
import pickle
import sys
import threading
import time
import warnings
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder
from multiprocessing import AuthenticationError
from multiprocessing.connection import Connection, Listener
from typing import Any

from grampus.tasks.models.isolation.draws import Borrower, Loan
from grampus.tasks.models.isolation.generators import States
from grampus.tasks.models.isolation.messages import (
    EXIT_S,
    STOP,
    Notice,
    Start,
    Surroundings,
    write_error,
    write_result,
)

_MAX_NOTICES = 1000


def serve(start: Start, project: Sequence[str]) -> None:
    """Returns when the caller says so, or is gone. `project`: the caller's own import folders."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(encoding="utf-8", errors="backslashreplace")
    if start.log_level is not None:
        logging.basicConfig(level=start.log_level)
    stopped = threading.Event()
    threading.Thread(target=_watch_caller, args=(os.dup(0), stopped), daemon=True).start()
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), 0)
    calls = _Calls(_ProjectFinder(project))
    listener = Listener(start.address, backlog=128, authkey=start.key)
    first = _accept(listener)
    threading.Thread(target=_serve_others, args=(listener, calls), daemon=True).start()
    calls.answer(first)  # Some libraries work only in the main thread.
    stopped.wait()


def _watch_caller(pipe: int, stopped: threading.Event) -> None:
    os.read(pipe, 1)
    stopped.set()
    time.sleep(EXIT_S)
    os._exit(1)


def _accept(listener: Listener) -> Connection:
    while True:
        with suppress(AuthenticationError, EOFError, ConnectionError):
            return listener.accept()


def _serve_others(listener: Listener, calls: _Calls) -> None:
    while True:
        threading.Thread(target=calls.answer, args=(_accept(listener),), daemon=True).start()


def describe_unstored(module: str, path: str) -> str:
    return (
        f"the model imports {module!r}, which isn't stored with it, and {path} may differ from the"
        " module of its training. Add the model again with --include"
    )


class _ProjectFinder:
    """Keeps the caller's modules from the model, which wouldn't have them in a replica either. The
    order of `sys.path` isn't enough: any module wins over a folder without `__init__.py`."""

    def __init__(self, folders: Sequence[str]) -> None:
        self._folders = folders
        #: The threads that are reading arguments, whose classes may well be the caller's.
        self.reading: set[int] = set()
        sys.meta_path.insert(sys.meta_path.index(PathFinder), self)

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        if isinstance(path, list):  # Only a package without `__init__.py` can be in both places.
            return None
        places = list(sys.path if path is None else path)
        project = [os.path.join(folder, *name.split(".")[:-1]) for folder in self._folders]
        if not (callers := PathFinder.find_spec(name, [x for x in places if x in project])):
            return None
        found = PathFinder.find_spec(name, [x for x in places if x not in project])
        if found is None and callers.origin and threading.get_ident() not in self.reading:
            raise ImportError(describe_unstored(name, callers.origin), name=name)
        return found


class _Calls:
    def __init__(self, finder: _ProjectFinder) -> None:
        self._finder = finder
        self._borrower = Borrower()
        self._surroundings = Surroundings.here()
        self._notices: deque[Notice] = deque(maxlen=_MAX_NOTICES)
        warnings.showwarning = self._keep_warning  # type: ignore[assignment]

    def answer(self, connection: Connection) -> None:
        with connection, suppress(EOFError, OSError):
            while (request := connection.recv_bytes()) != STOP:
                connection.send_bytes(self._run(request))

    def _run(self, request: bytes) -> bytes:
        changed: States = {}
        try:
            self._finder.reading.add(threading.get_ident())
            try:
                surroundings, states, function, arguments = pickle.loads(request)
            finally:
                self._finder.reading.discard(threading.get_ident())
            if surroundings is not None:
                surroundings.apply(self._surroundings)
                self._surroundings = surroundings
            with self._borrower.borrow(Loan(states, changed)):
                result = function(*arguments)
            return write_result(result, self._take_notices(), changed)
        except BaseException as error:
            return write_error(error, self._take_notices(), changed)

    def _keep_warning(
        self, text: object, kind: type[Warning], file: str, line: int, *_: Any
    ) -> None:
        # The caller makes it again from its text, which a class with its own constructor can't do.
        plain = next(each for each in kind.__mro__ if _takes_text(each))
        self._notices.append(Notice(str(text), plain, file, line))

    def _take_notices(self) -> list[Notice]:
        taken, self._notices = self._notices, deque(maxlen=_MAX_NOTICES)
        return [*taken]


def _takes_text(kind: type) -> bool:
    return issubclass(kind, Warning) and not inspect.isfunction(kind.__init__)
