"""Notices when an attempt reads the stand-in for a file whose right content it can't get.

Appending to such a file does no harm, and neither does reading it after replacing it. The kernel
tells these apart. Where it has no watch to give, or the worker has restarted, only the time of the
last access is left.

A doubtful folder lacks files that weren't sent. Listing it does no harm if those were only outputs,
which shows when the attempt writes there, or makes it anew.
"""

from __future__ import annotations

import ctypes
import os
import struct
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec import Struct

from grampus.domain.training.folder_changes import STAND_IN

_ACCESS, _MODIFY, _CLOSE_NOWRITE, _DELETE_SELF, _DONT_FOLLOW = 0x1, 0x2, 0x10, 0x400, 0x2000000
_MOVE_SELF = 0x800
#: Moving a file passes its content on, as copying it would.
_USES = _ACCESS | _CLOSE_NOWRITE | _MOVE_SELF
_OF_FILE, _OF_FOLDER = _USES | _MODIFY, _ACCESS | _DELETE_SELF
_EVENT = struct.Struct("iIII")
_PIECE_BYTES = 1024 * 1024
_RECORD = "doubtful.msgpack"


class DoubtfulFile(Struct, frozen=True, array_like=True):
    name: str
    reason: str
    #: For a folder, the number of files in it.
    count: int = 0

    @property
    def is_folder(self) -> bool:
        return self.name.endswith("/")


def describe_folder(name: str, reason: str, path: str) -> DoubtfulFile:
    return DoubtfulFile(name, reason, _count_files(path))


def _count_files(folder: str) -> int:
    return sum(len(files) for _, _, files in os.walk(folder))


def has_content(folder: str, file: DoubtfulFile) -> bool:
    """Returns True if a folder has got no files, or a file still begins with the stand-in."""
    path = f"{folder}/{file.name}"
    if file.is_folder:
        return os.path.isdir(path) and _count_files(path) == file.count
    return begins_with_stand_in(path)


def begins_with_stand_in(path: str) -> bool:
    with suppress(OSError):
        with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            return file.read(len(STAND_IN)) == STAND_IN
    return False


class DoubtfulReads:
    """For one attempt. All methods block."""

    def __init__(self, files: Sequence[DoubtfulFile]) -> None:
        self._files = files
        self._fd = -1
        self._watched: Mapping[int, DoubtfulFile] = {}

    @staticmethod
    def adopt(records: Path) -> DoubtfulReads | None:
        with suppress(OSError, msgspec.DecodeError):
            data = (records / _RECORD).read_bytes()
            return DoubtfulReads(msgspec.msgpack.decode(data, type=list[DoubtfulFile]))
        return None

    def start(self, folder: str, records: Path) -> None:
        """Call it when the worker itself has finished reading. Raises OSError."""
        records.mkdir(mode=0o700, parents=True, exist_ok=True)
        (records / _RECORD).write_bytes(msgspec.msgpack.encode(self._files))
        libc, watched = ctypes.CDLL(None), {}
        self._fd = libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        for file in self._files:
            path = os.fsencode(f"{folder}/{file.name}")
            os.utime(path, ns=(0, os.stat(path).st_mtime_ns))
            events = _DONT_FOLLOW | (_OF_FOLDER if file.is_folder else _OF_FILE)
            if (number := libc.inotify_add_watch(self._fd, path, events)) >= 0:
                watched[number] = file
        self._watched = watched

    def find(self, folder: str) -> list[DoubtfulFile]:
        """Returns the files whose doubtful content was read."""
        modified, read_first, read_later = (set[DoubtfulFile]() for _ in range(3))
        for file, mask in self._take_events():
            if mask & _MODIFY:
                modified.add(file)
            elif mask & _DELETE_SELF:
                read_later.discard(file)
            elif mask & _USES:
                (read_later if file in modified or file.is_folder else read_first).add(file)
        for file in set(self._files).difference(self._watched.values()):
            with suppress(OSError):
                if os.lstat(f"{folder}/{file.name}").st_atime_ns:
                    read_later.add(file)
        return [
            file
            for file in self._files
            if file in read_first or (file in read_later and has_content(folder, file))
        ]

    def _take_events(self) -> Iterator[tuple[DoubtfulFile, int]]:
        data, at = b"", 0
        with suppress(OSError):
            data = os.read(self._fd, _PIECE_BYTES)
        while at < len(data):
            number, mask, _, length = _EVENT.unpack_from(data, at)
            at += _EVENT.size + length
            if number in self._watched and not length:  # The entries of a folder have names.
                yield self._watched[number], mask

    def close(self) -> None:
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)
