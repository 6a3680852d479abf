"""Finds the open files that keep a process from running another step."""

from __future__ import annotations

import fcntl
import os
import stat
import sys
from collections.abc import Iterable
from contextlib import suppress

from grampus.tasks.shared_state.origin import is_within


def find_open_file(descriptors: Iterable[int], folder: str) -> str:
    """Returns a file that may have unsaved data, or that is in the step's `folder`; or ""."""
    flushed = _log_descriptors()
    for fd in descriptors:
        with suppress(OSError):  # That of the listing is closed.
            status, path = os.fstat(fd), os.readlink(f"/proc/self/fd/{fd}")
            if not status.st_nlink:
                continue
            if is_within(path, folder):
                return os.path.relpath(path, folder)
            is_file = path.startswith("/") and not stat.S_ISCHR(status.st_mode)
            if is_file and fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_ACCMODE and fd not in flushed:
                return path
    return ""


def _log_descriptors() -> set[int]:
    """Returns the files of `logging`, which are flushed after each step."""
    found = set()
    if (logging := sys.modules.get("logging")) is not None:
        for reference in getattr(logging, "_handlerList", ()):
            if isinstance(handler := reference(), logging.FileHandler):
                with suppress(AttributeError, OSError, ValueError):
                    found.add(handler.stream.fileno())
    return found
