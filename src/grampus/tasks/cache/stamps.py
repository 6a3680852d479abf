"""Describes paths without reading their content. The watcher and the worker compare these texts."""

from __future__ import annotations

import errno
import os
import stat
import time

ABSENT = "absent"
#: A pipe, socket or device. No real path ends like this.
SPECIAL = "special/"


def stamp(path: str) -> tuple[str, os.stat_result | None]:
    """Returns what kind of thing is at `path`, and for a regular file, its status."""
    link = ""
    try:
        status = os.lstat(path)
        if stat.S_ISLNK(status.st_mode):
            link = f"link to {os.readlink(path)} "
            status = os.stat(path)
        if stat.S_ISREG(status.st_mode):
            return f"{link}file {status.st_mode & 0o500:o}", status
        if stat.S_ISDIR(status.st_mode):
            # Paths relative to an open folder are recorded below its real path.
            return f"{link}folder {status.st_mode & 0o777:o} {real_path(path)}", None
        return link + SPECIAL, None
    except OSError as error:
        is_absent = error.errno in (errno.ENOENT, errno.ENOTDIR)
        return link + (ABSENT if is_absent else f"error {error.errno}"), None


def real_path(path: str) -> str:
    """Like `os.path.realpath` for a path that exists, but with three system calls in all."""
    descriptor = os.open(path, os.O_PATH)
    try:
        return os.readlink(f"/proc/self/fd/{descriptor}")
    finally:
        os.close(descriptor)


def version(status: os.stat_result | None) -> str:
    """Returns a text that changes whenever the file is written or replaced."""
    if status is None:
        return ""
    times = f"{status.st_mtime_ns}:{status.st_ctime_ns}"
    return f"{status.st_dev}:{status.st_ino}:{status.st_size}:{times}"


def is_untouched(path: str, before: str, status: os.stat_result | None) -> bool:
    """Returns True if nobody has written a file since it had the version `before`."""
    if before == (now := version(status)):
        return True
    if "/site-packages/" in path or "/environments/packages-" in path:
        # uv links the same files into other environments, which sets their change time.
        return before.rpartition(":")[0] == now.rpartition(":")[0]
    return False


def time_to_settle(status: os.stat_result) -> float:
    """Returns for how many more seconds a write could leave the file's `version` as it is, because
    file systems round their timestamps."""
    resolution = 0.02 if status.st_ctime_ns % 10**9 else 2.0
    age = time.clock_gettime(time.CLOCK_REALTIME) - status.st_ctime
    return resolution - age if abs(age) < resolution else 0.0


def listing(path: str) -> list[str]:
    """Returns the names in a folder. Folders end with `/`, and links with `/@`."""
    try:
        with os.scandir(path) as entries:
            return sorted(
                each.name + ("/@" if each.is_symlink() else "/" if each.is_dir() else "")
                for each in entries
                if each.name != "__pycache__"
            )
    except OSError as error:
        return [f"/error {error.errno}"]


def is_within(path: str, folder: str) -> bool:
    return path == folder or path.startswith(folder + "/")
