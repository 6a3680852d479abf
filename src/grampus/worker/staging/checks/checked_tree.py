"""Compares an unpacked bundle, or a copy of one, with what it has to contain.

Only the bytes prove that a file is right. A watch merely says which paths programs have touched, so
that the others needn't be read again for attempts that start together.
"""

from __future__ import annotations

import math
import os
import stat
import threading
import time
import zlib
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from grampus.clock import SystemClock
from grampus.storage.damage_notes import record_damage
from grampus.worker.process import file_tree
from grampus.worker.staging.checks.contents import COMPILED, Contents
from grampus.worker.staging.checks.sharing import EVER, Since
from grampus.worker.staging.checks.watch import Watch

_PIECE_BYTES = 1024 * 1024
#: A compiled file is only kept if it is first seen this soon after Python wrote it, in seconds.
_JUST_COMPILED_S = 60


class _Differs(Exception):
    """Its argument is the path that isn't as it should be."""


class Repair(NamedTuple):
    was_right: bool
    is_right: bool


class CheckedTree:
    """`check`, `copy_from` and `repair` block, and may be called in a thread."""

    def __init__(self, path: str, contents: Contents) -> None:
        self.path, self.contents = path, contents
        #: The first path that was found to differ, relative to the top; "" if none was.
        self.difference = ""
        self._watch = Watch(path)
        self._checking = threading.Lock()
        #: When all bytes were last read, in monotonic time.
        self._read_at = -math.inf
        #: Modes are taken from the first check, because some disks choose their own.
        self._modes: dict[str, int] = {}
        self._folder_inodes: dict[str, int] = {}
        #: The change time that each file had when it was last found right.
        self._change_times: dict[str, int] = {}
        #: The CRC of each compiled file.
        self._compiled: dict[str, int] = {}

    def touched(self) -> frozenset[str] | None:
        """Returns the paths that programs may have changed since the last check, other than
        compiled files. None if they aren't known."""
        changes = self._watch.changes()
        if not changes:
            return changes
        return frozenset(path for path in changes if not _is_from_python(path))

    def excuse_move(self) -> None:
        """Doesn't count it as a change that the tree was moved away and back."""
        with suppress(OSError):
            top = os.lstat(self.path)
            is_same = (top.st_ino, top.st_mode) == (
                self._folder_inodes.get(""),
                self._modes.get(""),
            )
            has_new_entry = any(path.count("/") == 1 for path in self._watch.changes() or ())
            if is_same and (has_new_entry or top.st_mtime_ns == self.contents.time_of("")):
                self._watch.forget("")

    def check_now(self, since: Since) -> bool | None:
        """Like `check`, but returns None where that would hold up the event loop."""
        # In this order, because a check in a thread takes the changes before it looks at them.
        is_quiet = self._watch.is_quiet()
        if self._checking.locked():
            return None
        if self.difference or (is_quiet and self.was_read(since)):
            return not self.difference
        return self.check(since) if self.contents.is_small else None

    def check(self, since: Since) -> bool:
        """Returns True if the tree is right. Deletes the compiled files that may be wrong."""
        with self._checking:
            if self.difference:
                return False
            changes = self._watch.take()
            try:
                self._compare_changes(changes or (), is_new=True)
                if changes is None or not self.was_read(since):
                    self._compare("", is_deep=True, is_new=changes is None)
                    self._read_at = time.monotonic()
            except _Differs as found:
                self.difference = str(found).lstrip("/") or "."
            return not self.difference

    def copy_from(self, source: CheckedTree) -> None:
        """Creates the tree. Raises OSError, and TreeModified if the source is wrong."""
        file_tree.copy(source.path, self.path)
        self._compiled = dict(source._compiled)
        if not self.check(EVER):
            raise file_tree.TreeModified(source.path)

    def repair(self, source: str, paths: frozenset[str]) -> Repair:
        """Copies these paths from the source again."""
        try:
            self._compare_changes(paths, is_new=False)
            was_right = True
        except _Differs:
            was_right = False
        try:
            file_tree.repair(source, self.path, set(paths))
        except OSError:
            return Repair(was_right, is_right=False)
        return Repair(was_right, self.check(EVER))

    def close(self) -> None:
        self._watch.stop()

    def was_read(self, since: Since) -> bool:
        return self._read_at >= (since.data if self.contents.is_small else since.large_bundle)

    def _compare_changes(self, changes: Iterable[str], *, is_new: bool) -> None:
        paths = {each for path in changes for each in (path, _parent(path))}
        # Folders come before their entries, so no link is followed. A folder reports added ones.
        for path in sorted(paths):
            parent, _, name = path.rpartition("/")
            if not path or name in self.contents.folders.get(parent, ()):
                self._compare(path, is_deep=False, is_new=is_new)

    def _compare(self, path: str, *, is_deep: bool, is_new: bool) -> None:
        """`is_deep` includes what is below a folder. `is_new` says that it may not be watched."""
        is_file = path in self.contents.files
        if is_new:
            (self._watch.add_file if is_file else self._watch.add_folder)(path)
        try:
            status = os.lstat(self.path + path)
            has_kind = (stat.S_ISREG if is_file else stat.S_ISDIR)(status.st_mode)
            if not has_kind or self._modes.setdefault(path, status.st_mode) != status.st_mode:
                raise _Differs(path)
            if path.endswith(f"/{COMPILED}"):
                self._sift_compiled(path)
                return
            if is_file:
                self._compare_file(path, status)
            else:
                self._compare_folder(path, status, is_deep=is_deep, is_new=is_new)
            if status.st_mtime_ns != self.contents.time_of(path):
                raise _Differs(path)
        except OSError:
            raise _Differs(path) from None

    def _compare_file(self, path: str, status: os.stat_result) -> None:
        expected = self.contents.files[path]
        if status.st_nlink > 1 or status.st_size != expected.size:
            raise _Differs(path)
        if _crc(self.path + path, expected.size) != expected.crc:
            # No program can change a file without changing this time.
            if self._change_times.get(path) == os.lstat(self.path + path).st_ctime_ns:
                record_damage(self.path + path, is_repaired=True)
            raise _Differs(path)
        self._change_times[path] = status.st_ctime_ns

    def _compare_folder(
        self, path: str, status: os.stat_result, *, is_deep: bool, is_new: bool
    ) -> None:
        names = self.contents.folders[path]
        if others := names.symmetric_difference(os.listdir(self.path + path)):
            raise _Differs(f"{path}/{min(others)}")
        if is_deep or self._folder_inodes.get(path) != status.st_ino:
            for name in names:
                self._compare(f"{path}/{name}", is_deep=True, is_new=is_new)
            if is_new:
                self._folder_inodes[path] = status.st_ino

    def _sift_compiled(self, folder: str) -> None:
        for name in os.listdir(self.path + folder):
            path = f"{folder}/{name}"
            # Such a file can't just be deleted: unlike Python, its writer may depend on it.
            if not _is_from_python(path) and self._read_at > -math.inf:
                raise _Differs(path)
            with suppress(OSError):
                if self._is_compiled_well(path):
                    continue
            self._compiled.pop(path, None)
            with suppress(FileNotFoundError):
                try:
                    os.unlink(self.path + path)
                except IsADirectoryError:
                    file_tree.remove(self.path + path)

    def _is_compiled_well(self, path: str) -> bool:
        """Python can't tell itself: sources can have the same time, and it keeps no checksum."""
        status = os.lstat(self.path + path)
        if not (path.endswith(".pyc") and stat.S_ISREG(status.st_mode)):
            return False
        crc = _crc(self.path + path, status.st_size)
        if path not in self._compiled and self._read_at > -math.inf:
            folder, _, name = path.rpartition(f"/{COMPILED}/")
            source = os.lstat(f"{self.path}{folder}/{name.partition('.')[0]}.py")
            is_recent = SystemClock().now() / 1000 - status.st_ctime < _JUST_COMPILED_S
            if is_recent and source.st_ctime_ns < status.st_ctime_ns:
                self._compiled[path] = crc
        return self._compiled.get(path) == crc


def _parent(path: str) -> str:
    return path.rpartition("/")[0]


def _is_from_python(path: str) -> bool:
    """Python writes a compiled file as `NAME.pyc.NUMBER` first."""
    folder, _, name = path.rpartition("/")
    return folder.endswith(f"/{COMPILED}") and "pyc" in name.split(".")[1:]


def _crc(path: str, size: int) -> int:
    fd = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        crc = 0
        while size and (piece := os.read(fd, min(size, _PIECE_BYTES))):
            crc = zlib.crc32(piece, crc)
            size -= len(piece)
        return crc
    finally:
        os.close(fd)
