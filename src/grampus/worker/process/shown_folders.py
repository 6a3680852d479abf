"""Makes folders appear at other absolute paths, in the mounts of one shim.

A mount needs a folder at its path, and creating one would change the machine. So the nearest folder
that exists is covered with a file system in memory, and its entries are mounted back. While that
lasts, nobody in the namespace can add an entry to the covered folder itself.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterable
from contextlib import ExitStack, suppress

from grampus.worker.process.hidden_data import bring_back
from grampus.worker.process.isolation.walls import Mount

_MS_RDONLY, _MS_REMOUNT, _MS_BIND, _MS_REC = 1, 32, 0x1000, 0x4000
#: In a user namespace, a remount has to repeat these.
_LOCKED_FLAGS = os.ST_NOSUID | os.ST_NODEV | os.ST_NOEXEC


class ShownFolders:
    """The folders that the running attempt sees at other paths."""

    def __init__(self, mount: Mount, unmount: Callable[[str], None]) -> None:
        """`unmount` also removes the mounts below a path."""
        self._mount, self._unmount = mount, unmount
        self._mounted: list[str] = []

    def show(self, folders: Iterable[tuple[str, str]]) -> None:
        """Takes each folder with its new path. Raises OSError; call `remove` then, too."""
        for source, path in folders:
            if not os.path.isdir(path):
                self._make_mount_point(os.path.realpath(path))
            self._mount(os.fsencode(source), os.fsencode(path), None, _MS_BIND | _MS_REC, None)
            self._mounted.append(path)

    def show_read_only(self, folders: Iterable[tuple[str, str]]) -> None:
        """Like `show`, for paths that exist inside a shown folder. They are unmounted with that
        folder, because the attempt can change where their own paths lead."""
        for source, path in folders:
            flags = _MS_REMOUNT | _MS_BIND | _MS_RDONLY | os.statvfs(source).f_flag & _LOCKED_FLAGS
            self._mount(os.fsencode(source), os.fsencode(path), None, _MS_BIND | _MS_REC, None)
            self._mount(b"none", os.fsencode(path), None, flags, None)

    def remove(self) -> None:
        while self._mounted:
            with suppress(OSError):  # An attempt of root may have unmounted it.
                self._unmount(self._mounted.pop())

    def _make_mount_point(self, path: str) -> None:
        parent = os.path.dirname(path)
        while not os.path.isdir(parent):
            parent = os.path.dirname(parent)
        if parent == "/":  # Processes wouldn't see a mount on their root.
            raise FileNotFoundError(2, f"this machine has no folder /{path.split('/')[1]}")
        with ExitStack() as stack:
            entries = {}
            for name in os.listdir(parent):
                with suppress(FileNotFoundError):
                    entries[name] = fd = os.open(f"{parent}/{name}", os.O_PATH | os.O_NOFOLLOW)
                    stack.callback(os.close, fd)
            self._mount(b"grampus", os.fsencode(parent), b"tmpfs", 0, b"mode=0755,size=1m")
            self._mounted.append(parent)
            for name, fd in entries.items():
                if stat.S_ISLNK(os.fstat(fd).st_mode):
                    os.symlink(os.readlink("", dir_fd=fd), f"{parent}/{name}")
                else:
                    bring_back(f"{parent}/{name}", fd, self._mount)
        os.makedirs(path)
        # Otherwise a task could write a file there, succeed, and lose it.
        self._mount(b"none", os.fsencode(parent), None, _MS_REMOUNT | _MS_BIND | _MS_RDONLY, None)
