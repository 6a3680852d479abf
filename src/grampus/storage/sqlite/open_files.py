"""Watches the three files of an open database. It never opens them, because closing a file would
release SQLite's locks on it."""

from __future__ import annotations

import ctypes
import os
from contextlib import suppress
from pathlib import Path

from grampus.storage.sqlite.errors import Damaged


class WalDeleted(Damaged):
    """The -wal or -shm file is gone, so other processes may see another state than the writer."""


class OpenFiles:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._inodes: dict[str, int] = {}
        self._pinned_bytes = 0

    def check(self) -> None:
        """Raises Damaged if a file is missing, or isn't the one that the first call has seen."""
        for suffix, failure in (("", Damaged), ("-wal", WalDeleted), ("-shm", WalDeleted)):
            file = f"{self._path}{suffix}"
            try:
                inode = os.stat(file).st_ino
            except FileNotFoundError:
                raise failure(f"{file} was deleted", self._path) from None
            except OSError:
                continue
            if inode != self._inodes.setdefault(suffix, inode):
                raise failure(f"{file} was replaced while it was in use", self._path)

    def pin_index(self) -> None:
        """Locks the -shm file in memory, as far as the system allows. Most of it has no checksum,
        so it must not be read back from the disk. SQLite rebuilds it at each start."""
        with suppress(OSError):
            file = os.fsencode(f"{self._path.resolve()}-shm")
            if os.stat(file).st_size <= self._pinned_bytes:
                return
            self._pinned_bytes = 0
            for line in Path("/proc/self/maps").read_bytes().splitlines():
                if line.endswith(b" " + file):
                    start, end = (int(each, 16) for each in line.split()[0].split(b"-"))
                    ctypes.CDLL(None).mlock(ctypes.c_void_p(start), ctypes.c_size_t(end - start))
                    self._pinned_bytes += end - start
