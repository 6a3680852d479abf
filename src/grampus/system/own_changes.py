"""Tells the files that an attempt has written from those that came with its bundle."""

from __future__ import annotations

import os
import stat

from grampus.system.file_times import UNMODIFIED_MTIME_NS

_PIECE_BYTES = 1024 * 1024
#: A deployed file has a time which is this many ns past a millisecond.
_MARK_NS, _MS = 314_100, 1_000_000


def deployed_time(ms: int) -> int:
    return ms * _MS + _MARK_NS


def deployed_time_after(time_ns: int) -> int:
    return deployed_time(time_ns // _MS + 2)


def is_deployed_time(time_ns: int) -> bool:
    return time_ns == UNMODIFIED_MTIME_NS or time_ns % _MS == _MARK_NS


def original_of(path: str, folder: str, source: str) -> str:
    """Returns the counterpart in `source` of a path in its copy `folder`, or "" if there is none,
    or if this process can't see the source."""
    if not (folder and source and os.path.isdir(source)):
        return ""
    path, folder = os.path.realpath(path), os.path.realpath(folder)
    return source + path.removeprefix(folder) if f"{path}/".startswith(f"{folder}/") else ""


def differs_from(original: str, path: str, status: os.stat_result) -> bool:
    """Returns True if an entry of a working folder isn't the bundle's. Without its `original`,
    that only finds what has a new time."""
    if not is_deployed_time(status.st_mtime_ns):
        return True
    if not original:
        return False
    try:
        if stat.S_ISDIR(status.st_mode):
            return set(os.listdir(path)) != set(os.listdir(original))
        if not stat.S_ISREG(status.st_mode) or os.stat(original).st_size != status.st_size:
            return True
        with open(path, "rb") as ours, open(original, "rb") as theirs:
            while piece := ours.read(_PIECE_BYTES):
                if piece != theirs.read(_PIECE_BYTES):
                    return True
    except OSError:
        return True
    return False
