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
from grampus.worker.process.warden_messages import Layers

_MS_RDONLY, _MS_REMOUNT, _MS_BIND, _MS_REC = 1, 32, 0x1000, 0x4000
#: With `userxattr`, whatever a task changes or moves ends up whole in its own folder, where the
#: worker reads it. Without `volatile`, unmounting would sync the entire disk.
_OVERLAY_OPTIONS = "userxattr,index=off,volatile"


class ShownFolders:
    """The folders that the running attempt sees at other paths."""

    def __init__(self, mount: Mount, unmount: Callable[[str], None]) -> None:
        """`unmount` also removes the mounts below a path."""
        self._mount, self._unmount = mount, unmount
        self._mounted: list[str] = []

    def show(self, folders: Iterable[tuple[str, str]], layers: Layers | None = None) -> None:
        """Takes each folder with its new path. Raises OSError; call `remove` then, too."""
        for source, path in folders:
            if not os.path.isdir(path):
                self._make_mount_point(os.path.realpath(path))
            if layers is not None:
                self._overlay(source, path, layers)
                layers = None
                continue
            self._mount(os.fsencode(source), os.fsencode(path), None, _MS_BIND | _MS_REC, None)
            self._mounted.append(path)

    def _overlay(self, source: str, path: str, layers: Layers) -> None:
        scratch = f"{layers.scratch}/{os.urandom(8).hex()}"  # A volatile one can't be used again.
        os.mkdir(scratch, 0o700)
        with ExitStack() as stack:
            names = []
            for folder in (source, scratch, *layers.lower):  # They may contain commas and colons.
                fd = os.open(folder, os.O_PATH | os.O_DIRECTORY)
                stack.callback(os.close, fd)
                names.append(f"/proc/self/fd/{fd}")
            upper, work, *lower = names
            options = (
                f"upperdir={upper},workdir={work},lowerdir={':'.join(lower)},{_OVERLAY_OPTIONS}"
            )
            self._mount(b"grampus", os.fsencode(path), b"overlay", 0, options.encode())
        self._mounted.append(path)
        self._mount(b"grampus", os.fsencode(layers.root), b"tmpfs", _MS_RDONLY, b"mode=0755")
        self._mounted.append(layers.root)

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
