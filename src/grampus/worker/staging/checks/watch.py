"""Records which paths change in a tree, with inotify.

The kernel queues an event before the change returns to its caller, so the record is complete as
soon as an attempt has ended. Where there is no record, the caller has to read the whole tree.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
import termios
import threading
import time
from functools import cache
from pathlib import Path

from grampus.system.team_files import pinned

#: With more changed paths than this, a tree isn't worth repairing.
MAX_CHANGES = 1000
_ATTRIB, _OVERFLOW, _REMOVED, _DONT_FOLLOW = 0x4, 0x4000, 0x8000, 0x2000000
#: MODIFY, ATTRIB, CLOSE_WRITE (for writes through mmap), MOVED_FROM, MOVED_TO, CREATE, DELETE,
#: DELETE_SELF and MOVE_SELF.
_FOLDER_EVENTS = 0x2 | _ATTRIB | 0x8 | 0x40 | 0x80 | 0x100 | 0x200 | 0x400 | 0x800
_EVENT = struct.Struct("iIII")
_SMALLEST_DEFAULT_LIMIT = 8192
#: When watches run out, those of trees that nobody has asked about for so long are freed.
IDLE_S = 60.0
_lock = threading.RLock()


class Watch:
    """Watches one tree. A path within it starts with "/"; its top is "". Any thread may use it."""

    def __init__(self, top: str, ignored: str | None = None) -> None:
        """Entries with the name `ignored` don't count."""
        self._top, self._ignored = top, ignored
        with _lock:
            self._kernel = _inotify()
        self._numbers: set[int] = set()
        self._changes: set[str] | None = None
        self.asked_at = time.monotonic()

    def changes(self) -> frozenset[str] | None:
        """Returns the paths that may have changed, or None if they aren't known."""
        with _lock:
            self.asked_at = time.monotonic()
            self._kernel.read_events()
            return None if self._changes is None else frozenset(self._changes)

    def is_quiet(self) -> bool:
        """Returns True if nothing has changed, for certain."""
        return self.changes() == frozenset()

    def take(self) -> frozenset[str] | None:
        """Returns `changes`, and begins a new record. After None, add all folders again."""
        with _lock:
            changes, self._changes = self.changes(), set()
            return changes

    def forget(self, path: str) -> None:
        with _lock:
            if self._changes is not None:
                self._changes.discard(path)

    def add_folder(self, path: str) -> None:
        """Watches a folder's entries. Half of the user's watches are left to other programs."""
        most = self._kernel.limit // 2
        with _lock:
            if self._changes is not None and len(self._kernel.places) >= most:
                self._kernel.free_idle()
            if not self._add(path, _FOLDER_EVENTS, most):
                self.stop()

    def add_file(self, path: str) -> bool:
        """Notices a new hard link, which the file's folder doesn't. Returns False if the remaining
        watches are needed for folders."""
        most = self._kernel.limit * 3 // 8
        with _lock:
            if self._changes is not None and len(self._kernel.places) >= most:
                self._kernel.free_idle()
            return self._add(path, _ATTRIB, most)

    def _add(self, path: str, events: int, most: int) -> bool:
        kernel = self._kernel
        with _lock:
            if self._changes is None or len(kernel.places) >= most:
                return False
            try:
                with pinned(self._top + path) as entry:
                    name = os.fsencode(entry)
                    number = kernel.libc.inotify_add_watch(kernel.fd, name, events | _DONT_FOLLOW)
            except OSError:
                return False
            if number < 0:
                return False
            self._numbers.add(number)
            kernel.watches.add(self)
            kernel.places.setdefault(number, {})[self] = path
            return True

    def stop(self) -> None:
        """Frees the kernel's watches. The changes are unknown from now on."""
        kernel = self._kernel
        with _lock:
            self._changes = None
            kernel.watches.discard(self)
            while self._numbers:
                number = self._numbers.pop()
                del kernel.places[number][self]
                if not kernel.places[number]:
                    del kernel.places[number]
                    kernel.libc.inotify_rm_watch(kernel.fd, number)

    def on_change(self, place: str, name: str) -> None:
        if self._changes is not None and name != self._ignored:
            self._changes.add(f"{place}/{name}" if name else place)
            if len(self._changes) > MAX_CHANGES:
                self.stop()

    def on_removed(self, number: int) -> None:
        self._numbers.discard(number)
        if not self._numbers:
            self._kernel.watches.discard(self)


class _Inotify:
    """The kernel's queue of events. A user can have only a few, so all watches share it."""

    def __init__(self) -> None:
        # These calls are short, so they keep the interpreter's lock.
        self.libc = ctypes.PyDLL(None)
        self.fd: int = self.libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        #: By the kernel's number: who watches that folder or file, and its path in their tree.
        self.places: dict[int, dict[Watch, str]] = {}
        self.watches: set[Watch] = set()
        try:
            self.limit = int(Path("/proc/sys/fs/inotify/max_user_watches").read_text())
        except (OSError, ValueError):
            self.limit = _SMALLEST_DEFAULT_LIMIT

    def free_idle(self) -> None:
        """Unused environments stay for a week, and would leave no watches for those in use."""
        oldest = min(self.watches, key=lambda watch: watch.asked_at, default=None)
        if oldest is not None and time.monotonic() - oldest.asked_at > IDLE_S:
            oldest.stop()

    def read_events(self) -> None:
        """Reads only what is queued now, because attempts keep adding events."""
        if self.fd < 0:
            return
        queued = ctypes.c_int()
        fcntl.ioctl(self.fd, termios.FIONREAD, queued)
        data, at = os.read(self.fd, queued.value) if queued.value else b"", 0
        while at < len(data):
            number, mask, _, length = _EVENT.unpack_from(data, at)
            at += _EVENT.size + length
            if mask & _OVERFLOW:
                for watch in list(self.watches):
                    watch.stop()
            elif mask & _REMOVED:
                for watch in self.places.pop(number, {}):
                    watch.on_removed(number)
            else:
                name = os.fsdecode(data[at - length : at].rstrip(b"\0"))
                for watch, place in list(self.places.get(number, {}).items()):
                    watch.on_change(place, name)


@cache
def _inotify() -> _Inotify:
    return _Inotify()
