"""Compares the folder of an ended attempt with what it started with."""

from __future__ import annotations

import filecmp
import os
import stat
import zipfile
import zlib
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress

import msgspec

from grampus.domain.training.folder_changes import (
    AS_PUBLISHED,
    DELETED,
    FOLDER,
    STAND_IN,
    STILL_UNAVAILABLE,
    UNAVAILABLE,
    Change,
    version_of,
)
from grampus.system.own_changes import is_deployed_time
from grampus.worker.process.file_tree import walk_without_caches
from grampus.worker.staging.handover.doubtful_files import begins_with_stand_in
from grampus.worker.staging.handover.placing import Placed

_PIECE_BYTES = 1024 * 1024
_NOT_HANDED_ON = "an earlier task has made it from a file that couldn't be handed on"
_OF_STAND_IN = version_of(len(STAND_IN), zlib.crc32(STAND_IN))


class OwnChanges:
    """Names are relative to the folder, and end with a slash for folders. All methods block."""

    def __init__(
        self,
        folder: str,
        source: str,
        inherited: Mapping[str, Placed],
        explain: Callable[[str], str],
    ) -> None:
        """`source` is the unpacked bundle, or "". `explain` says why a file isn't kept."""
        self._explain = explain
        self._folder, self._source, self._inherited = folder, source, inherited
        #: The files and links that are new or have another content.
        self.written: list[str] = []
        #: For the other changes: `DELETED`, or `FOLDER` for a new, empty one.
        self._others: dict[str, str] = {}
        #: The paths of the inherited files that it has left alone.
        self.untouched: set[str] = set()
        #: Those of them that are stand-ins.
        self.stand_ins: set[str] = set()

    def find(self, skipped: Collection[str], touched: Collection[str] | None) -> None:
        """`skipped` and `touched` are as in `written_files`."""
        for inside, folders, files in walk_without_caches(self._folder, skipped):
            links = [x for x in folders if os.path.islink(f"{self._folder}/{inside}{x}")]
            for name in (inside + each for each in (*files, *links)):
                with suppress(FileNotFoundError):
                    if self._is_written(name, is_touched=f"/{name}" in (touched or ())):
                        self.written.append(name)
            if inside and not (folders or files or self._was_there(inside)):
                self._others[inside] = FOLDER
        before = {name for name, each in self._inherited.items() if each.version != DELETED}
        before |= {name[: at + 1] for name in before for at, x in enumerate(name) if x == "/"}
        for inside, _, files in walk_without_caches(self._source, skipped):
            before.update(x for x in (inside, *(inside + x for x in files)) if self._was_there(x))
        for name in sorted(before - {""}):
            path = f"{self._folder}/{name}"
            is_folder = os.path.isdir(path) and not os.path.islink(path.rstrip("/"))
            if not os.path.lexists(path) or is_folder != name.endswith("/"):
                self._others[name] = DELETED

    def names(self) -> list[str]:
        return [*self.written, *self._others]

    def keep_only(self, names: Collection[str]) -> None:
        self.written = [name for name in self.written if name in names]
        self._others = {name: each for name, each in self._others.items() if name in names}

    def of_published_files(self) -> list[str]:
        files = (name for name in self.names() if not name.endswith("/"))
        return [name for name in files if self._source and os.path.isfile(f"{self._source}/{name}")]

    def encode(self, members: Mapping[str, zipfile.ZipInfo]) -> bytes:
        """Returns the list of changes, or nothing. `members` has the kept files by their paths."""
        by_real_path = {os.path.realpath(path): each for path, each in members.items()}
        results = {name: (version, "") for name, version in self._others.items()}
        for name in self.written:
            if begins_with_stand_in(f"{self._folder}/{name}"):
                doubt = self._inherited[name].doubt if name in self._inherited else ""
                results[name] = STILL_UNAVAILABLE, doubt or _NOT_HANDED_ON
            elif member := by_real_path.get(f"{self._folder}/{name}"):
                results[name] = version_of(member.file_size, member.CRC), member.filename
            else:
                results[name] = UNAVAILABLE, self._explain(name)
        changes = {
            name: Change(self._version_before(name), *result, is_new=not self._was_there(name))
            for name, result in sorted(results.items())
        }
        return msgspec.msgpack.encode(changes) if changes else b""

    def _version_before(self, name: str) -> str:
        return self._inherited[name].version if name in self._inherited else AS_PUBLISHED

    def _was_there(self, name: str) -> bool:
        if name in self._inherited:
            return self._inherited[name].version != DELETED
        return bool(self._source) and os.path.exists(f"{self._source}/{name}")

    def _is_written(self, name: str, is_touched: bool) -> bool:
        status = os.lstat(path := f"{self._folder}/{name}")
        if not stat.S_ISREG(status.st_mode):
            return stat.S_ISLNK(status.st_mode)
        if not self._was_there(name):
            return True
        stamp = status.st_size, status.st_mtime_ns
        if (placed := self._inherited.get(name)) is None:
            original = os.stat(source := f"{self._source}/{name}")
            if stamp == (original.st_size, original.st_mtime_ns) and not is_touched:
                return False
            return not _is_equal(path, source)
        # A shared process has the folder of its first attempt, with the times of that.
        is_same = stamp == (placed.size, placed.time_ns) or (
            status.st_size == placed.size and _version(path) in (placed.version, _OF_STAND_IN)
        )
        if is_same and is_deployed_time(status.st_mtime_ns):
            self.untouched.add(path)
            if placed.doubt:
                self.stand_ins.add(path)
        return not is_same


def _is_equal(path: str, other: str) -> bool:
    with suppress(OSError):
        return filecmp.cmp(path, other, shallow=False)
    return False


def _version(path: str) -> str:
    size = crc = 0
    with suppress(PermissionError), open(path, "rb") as file:
        while piece := file.read(_PIECE_BYTES):
            size, crc = size + len(piece), zlib.crc32(piece, crc)
    return version_of(size, crc)
