"""Identifies the files that are scored, so that a later run can tell whether it has the same.

A file on a shared disk is known by its path. A dataset or the files of an upstream task are copied
to another path for each attempt, so such a file is named like `flights:day=monday/1.csv`.
"""

from __future__ import annotations

import glob
import hashlib
import os
import re
from collections.abc import Mapping, Sequence
from functools import cache
from itertools import takewhile

from grampus.domain.path_patterns import is_matched
from grampus.tasks.scoring.files import COMPRESSED
from grampus.tasks.scoring.pieces import Piece

#: The name of a part of a table, as Spark, Dask and pyarrow write it.
_PART = re.compile(r"(?<=/)part[-.]\d[^/]*\Z")
_PERIOD = re.compile(r"/(\w+=(?=\d{4}-?\d\d)|(?:year|month|day|hour)=)[^/]+(?=/)")


class Sources:
    def __init__(self, patterns: Sequence[str], copies: Mapping[str, str]) -> None:
        """`patterns` name the files to score. `copies` has a name for each folder, by its full
        path, that lasts only as long as this attempt."""
        paths = (os.path.abspath(os.path.expanduser(each)) for each in patterns)
        # If a shell has expanded the pattern, one part of an export stands for the others.
        self._patterns = {_PART.sub("part[-.][0-9]*", path) for path in paths}
        # A compressed file has the rows of its original.
        self._patterns |= {path.removesuffix(end) for path in self._patterns for end in COMPRESSED}
        self._copies = dict(sorted(copies.items(), key=lambda each: -len(each[0])))
        self._stamp = cache(self._read_stamp)

    def name(self, path: str) -> str:
        if folder := self._folder_of(path):
            path = f"{self._copies[folder]}:{os.path.relpath(path, folder)}"
        return os.fsencode(path).decode(errors="backslashreplace")

    def is_copy(self, path: str) -> bool:
        return bool(self._folder_of(path))

    def stamp(self, piece: Piece) -> str:
        """Returns a text that differs for other content, even with the same size and time."""
        stamps = " ".join(self._stamp(file.path) for file in piece.members or [piece.file])
        return hashlib.sha256(stamps.encode()).hexdigest()[:32]

    def is_gone(self, name: str) -> bool:
        """Returns True if the file would be scored now, but no longer exists."""
        for folder, label in self._copies.items():
            if name.startswith(f"{label}:"):
                parts = name.removeprefix(f"{label}:").split(os.sep)
                partition = os.path.join(folder, *takewhile(lambda each: "=" in each, parts[:-1]))
                # A copy has only the partitions that its task reads.
                if os.path.isdir(partition) and self._is_gone(os.path.join(folder, *parts)):
                    return True
        return os.path.isabs(name) and self._is_gone(name)

    def _is_gone(self, path: str) -> bool:
        is_named = any(is_matched(path, pattern) for pattern in self._patterns)
        return is_named and not os.path.exists(path) and not _is_expired(path)

    def _folder_of(self, path: str) -> str:
        return next((each for each in self._copies if f"{path}/".startswith(f"{each}/")), "")

    def _read_stamp(self, path: str) -> str:
        try:
            if not self.is_copy(path):
                status = os.stat(path)
                return f"{status.st_ino}:{status.st_ctime_ns}"
            with open(path, "rb") as file:
                return hashlib.file_digest(file, "sha256").hexdigest()
        except OSError:
            return ""  # Scoring the file reports that.


def _is_expired(path: str) -> bool:
    """Returns True if a table has dropped the whole period of a file, and has other periods. Those
    can't have its rows."""
    return any(
        not os.path.exists(path[: found.end()])
        and any(glob.iglob(f"{glob.escape(path[: found.end(1)])}*"))
        for found in _PERIOD.finditer(path)
    )
