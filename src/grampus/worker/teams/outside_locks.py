"""Finds the locks in the machine's `/tmp` at whose paths a team has files of its own."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from itertools import islice
from pathlib import Path

from grampus.worker.process.pids.pid_claims import CLAIM_FILE
from grampus.worker.teams.view import TeamView

_TEMPORARY = ("/tmp", "/var/tmp")
#: It runs on the event loop, at the start and the end of each of a team's attempts, and at this
#: interval between them.
_MAX_NAMES, LOCK_INTERVAL_S = 1_000, 0.5
_LOCKED_INODE = re.compile(r" [0-9a-f]+:[0-9a-f]+:(\d+) ")


def describe_outside_locks(view: TeamView) -> list[str]:
    """Returns a warning for each such lock that a program holds right now."""
    if not view.has_mounts or not (namesakes := _find_namesakes(view)):
        return []
    try:
        locked = set(map(int, _LOCKED_INODE.findall(Path("/proc/locks").read_text("ascii"))))
    except OSError:
        return []
    return [
        f"a program outside the team {view.team} holds a lock on {path}. The team has its own file"
        " at that path, so its tasks can take that lock at the same time. Let both lock a file in"
        " /run/lock instead"
        for path, inode in namesakes.items()
        if inode in locked and path.isprintable()
    ]


def _find_namesakes(view: TeamView) -> dict[str, int]:
    """Returns the machine's paths with their inodes. It only enters folders that both have."""
    found, left = {}, _MAX_NAMES
    folders = [(own, folder) for own, folder in view.walls.replacing if folder in _TEMPORARY]
    for own, folder in folders:
        with suppress(OSError), os.scandir(own) as entries:
            for entry in islice(entries, left):
                path, left = f"{folder}/{entry.name}", left - 1
                is_shared = view.on_disk(path) == path  # By `team_paths`.
                if not is_shared and entry.name != CLAIM_FILE:
                    with suppress(OSError):
                        found[path] = os.lstat(path).st_ino
                        if entry.is_dir(follow_symlinks=False):
                            folders.append((entry.path, path))
    return found
