"""Finds the locks in the machine's `/tmp` at whose paths a team has files of its own."""

from __future__ import annotations

import asyncio
import os
import re
import weakref
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from grampus.system import file_events
from grampus.worker.process.pids.pid_claims import CLAIM_FILE
from grampus.worker.teams.view import TeamView

_TEMPORARY = ("/tmp", "/var/tmp")
#: It runs on the event loop, at the start and the end of each of a team's attempts, and at this
#: interval between them.
_MAX_NAMES, LOCK_INTERVAL_S = 1_000, 0.5
#: A file that is there to be locked holds at most a process ID.
_MAX_LOCK_BYTES = 16
_LOCKED_INODE = re.compile(r" [0-9a-f]+:[0-9a-f]+:(\d+) ")
_USES = file_events.OPENED | file_events.CLOSED_AFTER_READING | file_events.CLOSED_AFTER_WRITING


class OutsideLocks:
    """The kernel lists the locks that are held now. One that has come and gone between two looks
    shows only as a use of its file."""

    def __init__(self) -> None:
        self._events = file_events.FileEvents(_USES)
        weakref.finalize(self, self._events.close)
        #: For each team, the warnings of its running attempts by stem.
        self._attempts: dict[TeamView, dict[str, set[str]]] = {}
        self._is_check_due = False

    def add(self, view: TeamView, stem: str, warnings: set[str]) -> None:
        self._check_uses()  # What has happened so far doesn't concern the new attempt.
        self._attempts.setdefault(view, {})[stem] = warnings
        self._warn(view, set())
        self._check_later()

    def remove(self, view: TeamView, stem: str) -> None:
        """Takes a last look for the attempt."""
        if stem in self._attempts.get(view, ()):
            if not self._check_uses():
                self._warn(view, set())
            del self._attempts[view][stem]
            if not self._attempts[view]:
                del self._attempts[view]

    def _check_later(self) -> None:
        if self._attempts and not self._is_check_due:
            self._is_check_due = True
            asyncio.get_running_loop().call_later(LOCK_INTERVAL_S, self._check_all)

    def _check_all(self) -> None:
        self._is_check_due = False
        self._check_later()
        if not self._check_uses():
            for view in self._attempts:
                self._warn(view, set())

    def _check_uses(self) -> bool:
        """If any files were used, it checks all teams and returns True."""
        used = {x.path for x in self._events.take() if not x.kind & file_events.IS_FOLDER}
        for view in self._attempts if used else ():
            self._warn(view, used)
        return bool(used)

    def _warn(self, view: TeamView, used: set[str]) -> None:
        namesakes = self._find_namesakes(view, used)
        locked = _read_locked_inodes() if namesakes else set()
        for path, own in namesakes.items():
            is_used_by_both = path in used and (own in used or _inode_of(own) in locked)
            is_brief = is_used_by_both and _has_no_data(path) and _has_no_data(own)
            if path.isprintable() and (is_brief or _inode_of(path) in locked):
                for warnings in self._attempts[view].values():
                    warnings.add(_describe(view.team, path))

    def _find_namesakes(self, view: TeamView, used: set[str]) -> dict[str, str]:
        """Returns the team's files by the machine's paths. Either may have been deleted after its
        use."""
        return {
            path: own
            for path, own in self._list_own(view, used)
            if (path in used or os.path.lexists(path)) and _is_replaced(view, path)
        }

    def _list_own(self, view: TeamView, used: set[str]) -> Iterator[tuple[str, str]]:
        """It only enters folders that the machine has too, and watches both from now on."""
        folders = [(own, folder) for own, folder in view.walls.replacing if folder in _TEMPORARY]
        for own, folder in folders:
            for file in islice((x for x in used if x.startswith(f"{own}/")), _MAX_NAMES):
                yield folder + file.removeprefix(own), file
        left = _MAX_NAMES
        for own, folder in folders:
            self._events.watch(own)
            self._events.watch(folder)
            with suppress(OSError), os.scandir(own) as entries:
                for entry in islice(entries, left):
                    path, left = f"{folder}/{entry.name}", left - 1
                    yield path, entry.path
                    is_folder = entry.is_dir(follow_symlinks=False) and os.path.isdir(path)
                    if is_folder and _is_replaced(view, path):
                        folders.append((entry.path, path))


def _is_replaced(view: TeamView, path: str) -> bool:
    is_shared = view.on_disk(path) == path  # By `team_paths`.
    return not is_shared and os.path.basename(path) != CLAIM_FILE


def _read_locked_inodes() -> set[int]:
    with suppress(OSError):
        return set(map(int, _LOCKED_INODE.findall(Path("/proc/locks").read_text("ascii"))))
    return set()


def _inode_of(path: str) -> int | None:
    with suppress(OSError):
        return os.lstat(path).st_ino
    return None


def _has_no_data(path: str) -> bool:
    with suppress(OSError):
        return os.lstat(path).st_size <= _MAX_LOCK_BYTES
    return True


def _describe(team: str, path: str) -> str:
    return (
        f"a program outside the team {team} has used {path}. The team has its own file at that"
        " path, so both can hold a lock on it at the same time. Let both lock a file in /run/lock"
        " instead"
    )
