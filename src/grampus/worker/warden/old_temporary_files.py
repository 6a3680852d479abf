"""Deletes old files from the teams' temporary folders, which the machine's cleaner doesn't know.

Recent ones stay, because a run may pass files through `/tmp` across a restart of its worker.
"""

from __future__ import annotations

import os
import time
from contextlib import suppress

from grampus.system.team_files import TEAMS

#: systemd's default for `/var/tmp`, which is the same folder for a team.
MAX_AGE_S = 30 * 86_400
#: How long it may delay the start of a warden.
_BUDGET_S = 3.0


def remove_old_temporary_files(folder: str) -> None:
    """Call it while no attempt runs in this worker's folder. It follows no link."""
    teams: list[str] = []
    with suppress(OSError):
        teams = os.listdir(f"{folder}/{TEAMS}")
    used_before = time.time_ns() / 1e9 - MAX_AGE_S
    deadline = time.monotonic() + _BUDGET_S
    for position, key in enumerate(teams):
        now = time.monotonic()
        share = (deadline - now) / (len(teams) - position)
        with suppress(OSError, RecursionError):
            _clean(f"{folder}/{TEAMS}/{key}/tmp", used_before, now + share)


def _clean(folder: str, used_before: float, deadline: float) -> None:
    with os.scandir(folder) as entries:
        for entry in entries:
            if time.monotonic() > deadline:
                return
            with suppress(OSError):
                status = entry.stat(follow_symlinks=False)
                if entry.is_dir(follow_symlinks=False):
                    if status.st_mode & 0o700 != 0o700 and status.st_mtime < used_before:
                        os.chmod(entry, status.st_mode | 0o700)
                    _clean(entry.path, used_before, deadline)
                    if status.st_mtime < used_before:
                        os.rmdir(entry)
                # A file from an archive or from `cp -p` is new only by its time of change.
                elif max(status.st_mtime, status.st_atime, status.st_ctime) < used_before:
                    os.unlink(entry)
