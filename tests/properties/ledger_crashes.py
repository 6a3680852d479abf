"""SQLite on a simulated disk: a VFS that forwards every call, maintains the model of
`consensus_crashes` beside the files, and fails on request. The model knows what a power failure can
leave.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import apsw
from consensus_crashes import File, RecordingDisk, play

from grampus.storage.sqlite.checksums import load_extension

NAME = "recording"
_CHANGES = (
    "open", "write", "truncate", "sync", "rename", "remove", "sync_folder",
    "change", "file", "synced",
)  # fmt: skip


class LedgerDisk(RecordingDisk):
    def __init__(self) -> None:
        super().__init__()
        #: Number of changes until one fails with `failure`, as do all after it; None: no change
        #: fails.
        self.left: int | None = None
        self.failure: Exception = apsw.FullError("disk is full")

    def change(self, name: str, kind: str, at: int, data: bytes) -> None:
        self.file(name).pending.append((kind, at, data))
        self.boundary()

    def may(self) -> None:
        if self.left is not None:
            if self.left == 0:
                raise self.failure
            self.left -= 1

    def file(self, name: str) -> File:
        if name not in self.names:
            self.names[name] = File()
            self.pending_names.append(("set", name, self.names[name]))
        return self.names[name]

    def synced(self, name: str) -> None:
        file = self.file(name)
        file.durable, file.pending = play(file.durable, file.pending), []
        # SQLite syncs the folder with the first sync of a WAL.
        if name.endswith("-wal"):
            self.durable_names, self.pending_names = self._named(len(self.pending_names)), []
        self.boundary()


class _Recorded(apsw.VFSFile):
    def __init__(self, disk: LedgerDisk, name: Any, flags: list[int]) -> None:
        super().__init__("unix", name, flags)
        self._disk = disk
        self._name = Path(name if isinstance(name, str) else name.filename()).name
        disk.file(self._name)

    def xWrite(self, data: bytes, offset: int) -> None:
        self._disk.may()
        super().xWrite(data, offset)
        self._disk.change(self._name, "write", offset, bytes(data))

    def xTruncate(self, size: int) -> None:
        self._disk.may()
        super().xTruncate(size)
        self._disk.change(self._name, "cut", size, b"")

    def xSync(self, flags: int) -> None:
        self._disk.may()
        super().xSync(flags)
        self._disk.synced(self._name)


class _Vfs(apsw.VFS):
    def __init__(self, disk: LedgerDisk) -> None:
        self._disk = disk
        super().__init__(NAME, "unix", makedefault=True)

    def xOpen(self, name: Any, flags: list[int]) -> apsw.VFSFile:
        return _Recorded(self._disk, name, flags)

    def xDelete(self, name: str, syncdir: bool) -> None:
        super().xDelete(name, syncdir)
        self._disk.names.pop(Path(name).name, None)
        self._disk.pending_names.append(("remove", Path(name).name, None))


@contextmanager
def recorded(disk: LedgerDisk) -> Iterator[None]:
    """Places every database that is opened meanwhile on `disk`."""
    load_extension()  # It wraps the default VFS for good, which must not be this temporary one.
    vfs = _Vfs(disk)
    try:
        yield
    finally:
        vfs.unregister()


def one_change_at_a_time(*disks: RecordingDisk) -> None:
    """Checkpoints and the log use different threads. Without this, the images that `boundary`
    takes of two disks could be of different moments, which no power cut can cause."""
    lock = threading.RLock()

    def locked(change, *arguments, **options):
        with lock:
            return change(*arguments, **options)

    for disk in disks:
        for name in _CHANGES:
            if hasattr(disk, name):
                setattr(disk, name, partial(locked, getattr(disk, name)))
