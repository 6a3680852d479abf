"""Records which paths attempts change in large copies of bundles, with inotify.

The kernel queues an event before the change returns to its caller, so the record is complete as
soon as an attempt has ended. Where there is no record, the caller has to read the whole tree.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
import termios
import weakref
from collections.abc import Iterable

#: With more changed paths than this, a copy isn't worth repairing.
MAX_CHANGES = 1000
#: MODIFY, ATTRIB, CLOSE_WRITE (for writes through mmap), MOVED_FROM, MOVED_TO, CREATE, DELETE,
#: DELETE_SELF and MOVE_SELF.
_MASK = 0x2 | 0x4 | 0x8 | 0x40 | 0x80 | 0x100 | 0x200 | 0x400 | 0x800
_OVERFLOW = 0x4000
_EVENT = struct.Struct("iIII")


class CopyWatch:
    """Watches all copies of a worker. A path within a copy starts with "/"; its top is ""."""

    def __init__(self) -> None:
        self._libc = ctypes.CDLL(None)
        self._fd: int = self._libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        if self._fd >= 0:
            weakref.finalize(self, os.close, self._fd)
        #: The copy and the folder of each watch.
        self._places: dict[int, tuple[str, str]] = {}
        self._watches: dict[str, list[int]] = {}
        self._changes: dict[str, set[str]] = {}

    def start(self, copy: str, folders: Iterable[str]) -> None:
        """Watches an unmodified copy, unless this user has run out of watches."""
        self._watches[copy], self._changes[copy] = [], set()
        for folder in folders:
            watch = self._libc.inotify_add_watch(self._fd, os.fsencode(copy + folder), _MASK)
            if watch < 0:
                self.stop(copy)
                return
            self._watches[copy].append(watch)
            self._places[watch] = copy, folder

    def stop(self, copy: str) -> None:
        self._changes.pop(copy, None)
        for watch in self._watches.pop(copy, ()):
            self._places.pop(watch, None)
            self._libc.inotify_rm_watch(self._fd, watch)

    def changes(self, copy: str) -> set[str] | None:
        """Returns the paths that may have changed, or None if they aren't known."""
        if self._fd >= 0:
            self._read_events()
        return self._changes.get(copy)

    def _read_events(self) -> None:
        """Reads only what is queued now, because other attempts keep adding events."""
        queued = ctypes.c_int()
        fcntl.ioctl(self._fd, termios.FIONREAD, queued)
        data, at = os.read(self._fd, queued.value) if queued.value else b"", 0
        while at < len(data):
            watch, mask, _, length = _EVENT.unpack_from(data, at)
            at += _EVENT.size + length
            if mask & _OVERFLOW:
                for copy in list(self._watches):
                    self.stop(copy)
            elif watch in self._places:
                copy, folder = self._places[watch]
                name = os.fsdecode(data[at - length : at].rstrip(b"\0"))
                path = f"{folder}/{name}" if name else folder
                self._changes[copy].add(path)
                if not path or len(self._changes[copy]) > MAX_CHANGES:
                    self.stop(copy)
