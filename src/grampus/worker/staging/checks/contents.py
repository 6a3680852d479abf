"""What an unpacked bundle has to contain, according to its zip file."""

from __future__ import annotations

import zipfile
from collections.abc import Iterable
from pathlib import PurePosixPath
from typing import NamedTuple

from grampus.domain.definition.file_dates import FileDates
from grampus.system.file_times import UNMODIFIED_MTIME_NS
from grampus.system.own_changes import deployed_time

COMPILED = "__pycache__"
#: A tree within these limits is read on the event loop.
_MAX_SMALL_ENTRIES, _MAX_SMALL_BYTES = 50, 256 * 1024


class FileContent(NamedTuple):
    size: int
    crc: int


class Contents:
    """A path starts with "/", and the top is "". Compiled Python files aren't listed."""

    def __init__(
        self, members: Iterable[zipfile.ZipInfo] = (), dates: FileDates | None = None
    ) -> None:
        self.files: dict[str, FileContent] = {}
        #: The names in each folder.
        self.folders: dict[str, set[str]] = {"": set()}
        for member in members:
            self._add(member)
        entries = len(self.files) + len(self.folders)
        self.size = sum(file.size for file in self.files.values())
        self.is_small = entries <= _MAX_SMALL_ENTRIES and self.size <= _MAX_SMALL_BYTES
        #: The modification time of each path that has a date, in ns.
        self.times: dict[str, int] = {}
        if dates is not None:
            paths = filter(None, (*self.files, *self.folders))
            self.times = {path: deployed_time(dates.of(path)) for path in paths}

    def time_of(self, path: str) -> int:
        return self.times.get(path, UNMODIFIED_MTIME_NS)

    def _add(self, member: zipfile.ZipInfo) -> None:
        path = ""
        for name in PurePosixPath(member.filename).parts:
            names = self.folders.setdefault(path, set())
            names.add(name)
            if name == COMPILED:
                return
            if name.endswith(".py"):
                names.add(COMPILED)
            path += f"/{name}"
        if member.is_dir():
            self.folders.setdefault(path, set())
        else:
            self.files[path] = FileContent(member.file_size, member.CRC)
