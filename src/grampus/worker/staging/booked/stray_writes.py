"""Finds what a gang's member has written to the path of another member's working directory.

Engines send the driver's absolute path to their executors. On another machine, a write there
creates folders that belong to no attempt. Everything here blocks.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterable
from contextlib import suppress
from itertools import islice

_MAX_FOLDERS = 10_000
#: A file's time can lag behind the clock by this much.
_SLACK_MS = 50


def describe_stray_writes(
    parents: Iterable[str], since: int, on_disk: Callable[[str], str | None]
) -> list[str]:
    """`parents` are the folders of the members' `WorkFolders`, and `since` is in wall ms."""
    warnings: list[str] = []
    for parent in parents:
        with suppress(OSError), os.scandir(on_disk(parent) or "") as entries:
            warnings += (
                f"a member wrote below {parent}/{entry.name}, where another member's folder is on"
                " another machine. The task doesn't have those files, which are still on this"
                " worker. Use relative paths or a shared disk, or `engine` for Spark, Ray and Dask"
                for entry in entries
                if _is_stray(entry) and _has_changed(entry.path, since - _SLACK_MS)
            )
    return warnings


def _is_stray(entry: os.DirEntry[str]) -> bool:
    mode = entry.stat(follow_symlinks=False).st_mode
    return stat.S_ISDIR(mode) and not mode & stat.S_ISVTX and entry.name.isprintable()


def _has_changed(top: str, since: int) -> bool:
    for folder, _, files in islice(os.walk(top), _MAX_FOLDERS):
        for name in files:
            with suppress(OSError):
                if os.lstat(os.path.join(folder, name)).st_ctime_ns >= since * 1_000_000:
                    return True
    return False
