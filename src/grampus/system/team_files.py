"""Opens a team's paths for the warden, and for calls that `worker/teams/guard.py` misses.

Tasks can replace anything there with a link at any moment, so only the kernel can check a path.
"""

from __future__ import annotations

import errno
import hashlib
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager

from grampus.system.syscalls import open_beneath

#: In a worker's folder, and in a shared folder for checkpoints.
TEAMS = "teams"
#: For `score` tasks: JSON that maps the folders in a team's walls to their places on the disk.
PLACES_VARIABLE = "_GRAMPUS_PLACES"
#: Ends with the last folder that the team can't replace.
_ROOT = re.compile(rf".*?/{TEAMS}/\w*-[0-9a-f]{{32}}/\w+(?=/|\Z)", re.DOTALL)


def team_key(team: str) -> str:
    """Returns the name of a team's folder."""
    readable = "_".join(re.findall(r"[A-Za-z0-9]+", team))[:20]
    return f"{readable}-{hashlib.sha256(team.encode()).hexdigest()[:32]}"


def is_team_path(path: str) -> bool:
    return _ROOT.match(path) is not None


def root_of(path: str) -> str:
    """Returns the last folder in a team's path that the team can't replace; "" for other paths."""
    return found[0] if (found := _ROOT.match(path)) else ""


def open_for_task(path: str | os.PathLike[str], flags: int, mode: int = 0o600) -> int:
    """Like `os.open`, and an `opener` for `open`. In a team's folder, it follows no link that leads
    outside, and never waits for a pipe."""
    if (root := _ROOT.match(path := os.fspath(path))) is None:
        return os.open(path, flags, mode)
    folder = os.open(root[0], os.O_PATH | os.O_DIRECTORY)
    flags |= 0 if flags & os.O_PATH else os.O_NONBLOCK
    try:
        return open_beneath(folder, f".{path[root.end() :]}", flags, mode)
    except OSError as error:
        if error.errno == errno.EXDEV:
            raise OSError(errno.EACCES, "a link leads out of its team's folder", path) from None
        raise OSError(error.errno, error.strerror, path) from None
    finally:
        os.close(folder)


@contextmanager
def pinned(path: str) -> Iterator[str]:
    """Yields a path to the same entry, whose parents can't be replaced during the block. Use it for
    calls that don't follow a last link, such as `rename`, `unlink` and `lstat`."""
    parent, name = os.path.split(path)
    if not is_team_path(parent):
        yield path
        return
    folder = open_for_task(parent, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{folder}/{name}"
    finally:
        os.close(folder)
