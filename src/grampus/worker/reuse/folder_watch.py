"""Tells whether a copy of a bundle was modified, without reading all of it after each attempt.

The kernel sends SIGIO when something changes in a watched folder (dnotify, which unlike inotify has
no limit for each user). Only then is the tree checked. If it cannot be watched, it always is.
"""

from __future__ import annotations

import fcntl
import os
import signal

from grampus.worker.process.file_tree import is_unmodified
from grampus.worker.process.tree_stamp import tree_stamp

#: Each watched folder needs a descriptor.
MAX_FOLDERS = 256
_CHANGES = fcntl.DN_MODIFY | fcntl.DN_CREATE | fcntl.DN_DELETE | fcntl.DN_RENAME | fcntl.DN_ATTRIB


class FolderWatch:
    """Watches one tree at a time. It takes the handler of SIGIO, so a process can have only one."""

    def __init__(self) -> None:
        self._watched: list[int] = []
        self._stamp = ""
        self._may_differ = True
        signal.signal(signal.SIGIO, self._on_signal)

    def _on_signal(self, *_: object) -> None:
        self._may_differ = True

    def begin(self, folder: str) -> None:
        """Records the state of a tree, before anything runs there."""
        self._stamp = tree_stamp(folder)

    def is_same(self, folder: str) -> bool:
        """Reads the whole tree."""
        return is_unmodified(folder) and tree_stamp(folder) == self._stamp

    def is_unmodified(self, folder: str) -> bool:
        """Returns False if the tree was modified. Watches it; call `stop` before the next tree."""
        if self._may_differ:
            self.stop()  # A watch ends with its first signal.
            self._may_differ = False
            try:
                self._watch(folder)
            except OSError:
                self._close()
        elif self._watched:
            return True
        return self.is_same(folder)

    def _watch(self, folder: str) -> None:
        if len(self._watched) >= MAX_FOLDERS:
            raise OSError("too many folders")
        self._watched.append(os.open(folder, os.O_RDONLY | os.O_DIRECTORY))
        fcntl.fcntl(self._watched[-1], fcntl.F_NOTIFY, _CHANGES)
        with os.scandir(folder) as entries:
            below = [each for each in entries if each.is_dir(follow_symlinks=False)]
        for each in below:
            if each.name != "__pycache__":
                self._watch(each.path)

    def stop(self) -> None:
        self._close()
        self._may_differ = True

    def _close(self) -> None:
        while self._watched:
            os.close(self._watched.pop())
