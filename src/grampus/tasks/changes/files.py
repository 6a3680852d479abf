"""Compares the files that a task has received, before and after its call."""

from __future__ import annotations

import os
import stat
import zlib
from collections.abc import Container, Iterable
from contextlib import suppress
from itertools import islice
from pathlib import Path, PurePath

from grampus.tasks.values.carried_files import original_name, walk

#: Beyond this many bytes, a file counts as changed if its timestamp is.
_MAX_READ_BYTES, _MAX_FILES = 16 * 1024 * 1024, 2_000
#: SQLite and DuckDB keep recent changes in these. Readers create empty ones.
_LOGS = ("-wal", ".wal")
_TRANSIENT = ("-shm", "-journal", ".lock", ".pyc")


class ReceivedFiles:
    def __init__(self, paths: Iterable[PurePath], uncopied: Container[PurePath]) -> None:
        """`uncopied` are the paths that a worker would have copied, but a local run has not."""
        received = (path for path in paths if path in uncopied or original_name(str(path)))
        self._tops = list(map(str, islice(received, _MAX_FILES)))
        self._before = self._list()
        self._checksums: dict[str, int | None] = {}
        room = _MAX_READ_BYTES
        for path, (size, _) in self._before.items():
            if size <= room:
                self._checksums[path] = _checksum(path)
                room -= size

    def _list(self) -> dict[str, tuple[int, int]]:
        found: dict[str, tuple[int, int]] = {}
        for top in (top + suffix for top in self._tops for suffix in ("", *_LOGS)):
            with suppress(OSError):
                for path, status in islice(walk(top), _MAX_FILES - len(found)):
                    is_empty_log = path.endswith(_LOGS) and not status.st_size
                    if stat.S_ISREG(status.st_mode) and not is_empty_log:
                        found[path] = status.st_size, status.st_mtime_ns
        return {path: each for path, each in found.items() if not path.endswith(_TRANSIENT)}

    def changed(self, returned: set[str]) -> list[str]:
        """Returns the files that differ. A new one doesn't count if it is `returned` by itself."""
        found = [path for path in self._before if self._has_changed(path)]
        if len(self._before) < _MAX_FILES // 2:  # Otherwise, the lists may be cut differently.
            new = returned.difference(self._tops)
            added = self._list().keys() - self._before.keys()
            found += [p for p in added if new.isdisjoint((p, *map(str, Path(p).parents)))]
        return sorted(found)

    def _has_changed(self, path: str) -> bool:
        # Closing a database moves its log into it, which changes no data.
        if path.endswith(_LOGS) or any(path + suffix in self._before for suffix in _LOGS):
            return False
        try:
            status = os.stat(path)
        except OSError:
            return True
        if path in self._checksums and status.st_size == self._before[path][0]:
            return _checksum(path) != self._checksums[path]
        return (status.st_size, status.st_mtime_ns) != self._before[path]


def _checksum(path: str) -> int | None:
    with suppress(OSError):
        return zlib.crc32(Path(path).read_bytes())
    return None
