"""Lends each attempt a temporary folder, which goes with it.

The folders are named by the numbers of their attempts, so the next process of the worker knows
them. They lie in the `TMPDIR` that attempts would otherwise share: that is the disk which the admin
has chosen for such files, and its path leaves room for the name of a socket.
"""

from __future__ import annotations

import asyncio
import fcntl
import logging
import os
import stat
import time
from contextlib import suppress
from pathlib import Path

from grampus.worker.process.file_tree import remove

log = logging.getLogger("grampus.worker")

#: The folder for all of them within a team's own `/tmp`.
OF_TEAM = "g-tmp"
#: A longer folder is shown through a link in `_LINKS`. Ray needs 68 of a socket's 107 bytes.
MAX_PARENT_BYTES, _LINKS = 32, "/tmp"
#: Most attempts leave their folder empty, and renaming one is cheaper than making one.
MAX_IDLE = 64
#: How often the folders of running attempts are touched, so that the machine's cleaner spares them.
_TOUCH_S = 3600.0
_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_NONBLOCK


class TemporaryFolders:
    """Use it from one event loop."""

    def __init__(self, parent: str, shown: str = "") -> None:
        """`shown` is the path of `parent` for a team."""
        self.parent, self._shown = parent, shown or parent
        is_long = not shown and len(os.fsencode(parent)) > MAX_PARENT_BYTES
        self._link = f"{_LINKS}/{os.path.basename(parent)}" if is_long else ""
        self._lent: set[str] = set()
        self._idle: list[str] = []
        #: Those that have outlasted their attempt, because a shared process may still use them.
        self._left: set[str] = set()
        self._touched_at, self._has_warned = time.monotonic(), False

    def path(self, n: int) -> str:
        """Returns the attempt's folder on the disk."""
        return f"{self.parent}/{n}"

    def shown(self, n: int) -> str:
        """Returns the path at which the attempt sees it."""
        return f"{self._shown}/{n}"

    def take(self, n: int) -> bool:
        """Returns False if it can't be made. The attempt may not even need it, so it then starts
        with the worker's `TMPDIR`."""
        path = self.path(n)
        self._left.discard(path)
        if path in self._idle:  # A new session counts from 1 again.
            self._idle.remove(path)
        try:
            if self._shown == self._link and not os.path.islink(self._link):
                self._idle.clear()  # The machine's cleaner has been here.
            if not self._reuse(path):
                self._create(path)
        except OSError as error:
            if not self._has_warned:
                log.warning("attempts share one TMPDIR while they can't get their own: %s", error)
            self._has_warned = True
            return False
        self._lent.add(path)
        return True

    def _reuse(self, path: str) -> bool:
        if self._idle:
            with suppress(OSError):
                os.rename(self._idle.pop(), path)
                return True
        return False

    def _create(self, path: str) -> None:
        with suppress(FileExistsError):
            os.mkdir(self.parent, 0o700)
        self._require_own_parent()
        self._link_parent()
        try:
            os.mkdir(path, 0o700)
        except FileExistsError:
            self._discard(path)
            os.mkdir(path, 0o700)

    def _require_own_parent(self) -> None:
        status = os.lstat(self.parent)
        if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid():
            raise PermissionError(f"{self.parent} isn't a folder of this account: remove it")

    def _link_parent(self) -> None:
        if not self._link:
            return
        self._shown = self.parent
        with suppress(OSError):
            if not os.path.islink(self._link):
                _remove_broken_links()
                os.symlink(self.parent, self._link)
            if os.lstat(self._link).st_uid == os.geteuid():
                self._shown = self._link if os.readlink(self._link) == self.parent else self.parent

    def adopt(self, n: int) -> bool:
        """Keeps the folder of an attempt that an earlier process has launched, if it has one."""
        if not os.path.isdir(self.path(n)):
            return False
        self._lent.add(self.path(n))
        self._link_parent()
        return True

    def release(self, n: int, *, is_over: bool, may_be_held: bool) -> None:
        """`is_over` says that no process of the attempt is left."""
        if (path := self.path(n)) not in self._lent:
            return
        self._lent.remove(path)
        if may_be_held and _is_held(path):
            self._left.add(path)
        elif is_over and len(self._idle) < MAX_IDLE and _is_unused(path):
            self._idle.append(path)
        else:
            self._discard(path)

    def recover(self) -> None:
        """Removes what earlier processes have left. Call it after `adopt`."""
        with suppress(OSError):
            self._require_own_parent()
            found = {f"{self.parent}/{name}" for name in os.listdir(self.parent)}
            self._left = found.difference(self._lent, self._idle)
        self.sweep()

    def sweep(self) -> None:
        """Removes the folders of shared processes that have ended. Call it every few seconds."""
        for path in [each for each in self._left if not _is_held(each)]:
            self._left.remove(path)
            self._discard(path)
        if time.monotonic() - self._touched_at > _TOUCH_S:
            self._touched_at = time.monotonic()
            for path in self._lent:
                with suppress(OSError):
                    os.utime(path, follow_symlinks=False)

    def close(self) -> None:
        """Leaves only what attempts and shared processes still use."""
        self._left.update(self._idle)
        self._idle.clear()
        for path in self._left:
            if not _is_held(path):
                remove(path)
        with suppress(OSError):
            os.rmdir(self.parent)
            if self._shown == self._link:
                os.unlink(self._link)

    def _discard(self, path: str) -> None:
        """Frees the name at once, and the space in the background."""
        with suppress(OSError):
            if not stat.S_ISDIR(os.lstat(path).st_mode):
                os.unlink(path)
                return
            os.rename(path, aside := f"{self.parent}/old-{os.urandom(8).hex()}")
            asyncio.get_running_loop().run_in_executor(None, remove, aside)


def _is_unused(path: str) -> bool:
    try:
        return os.lstat(path).st_mode & 0o170777 == stat.S_IFDIR | 0o700 and not os.listdir(path)
    except OSError:
        return False


def _is_held(path: str) -> bool:
    with suppress(OSError):
        fd = os.open(path, _DIRECTORY)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
        finally:
            os.close(fd)
    return False


def _remove_broken_links() -> None:
    """A worker that is killed leaves its link."""
    for link in Path(_LINKS).glob(f"grampus-{'[0-9a-f]' * 8}"):
        with suppress(OSError):
            if link.readlink().name == link.name and not link.exists():
                link.unlink()
