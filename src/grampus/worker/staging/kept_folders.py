"""Keeps the folders that attempts share: environments and models.

A *user* of a folder is an attempt that needs it. A folder stays while it has a user. After that it
is removed when it was not used for `MAX_UNUSED_MS`, or when the folders take too much space.

A folder is complete when it contains the file `complete`, which is written last. The modification
time of that file is the time of the last use. Nothing is synced, so a folder that was made shortly
before a power cut loses that file (`discard_suspects`), and is made again.

A folder that was changed is *retired*: it stays for its users, while a new one takes its name. So
each user has a *claim*, `NAME/FOLDER`. A plain name stands for the current folder.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec
from msgspec import Struct

from grampus.clock import Clock
from grampus.storage.machine_id import boot_id
from grampus.worker.disk.idle import Idle
from grampus.worker.process.file_tree import remove

#: A folder that was not used for this time is removed.
MAX_UNUSED_MS = 7 * 24 * 3600 * 1000
_MARK = "complete"
#: The files that this module changes in a folder.
MARK_FILES = (f"/{_MARK}", f"/{_MARK}.new")
#: Where a worker keeps such folders, below its own.
_PLACES = ("environments/made", "images/exported", "models")


class Mark(Struct, frozen=True):
    """The content of the file that makes a folder complete."""

    #: Name by which attempts find the folder.
    name: str
    #: Size of its files in bytes.
    size: int
    #: When it was complete, in wall ms, and the boot of the machine at that time.
    made: int
    boot: str
    #: Its `tree_stamp`, if it has one.
    stamp: str = ""


class _Kept(Struct):
    path: Path
    size: int
    used_at: int
    users: int = 0
    stamp: str = ""
    former_name: str = ""


class KeptFolders:
    """The complete folders in `folder`, by name. Use it from one thread."""

    def __init__(self, folder: Path, clock: Clock, max_bytes: int) -> None:
        """`max_bytes` limits all folders together. Only those without a user are removed."""
        self.folder = folder
        self._clock = clock
        self._max_bytes = max_bytes
        self._kept: dict[str, _Kept] = {}
        #: Retired folders, and incomplete ones of earlier processes, by their own names. Their
        #: removal can take seconds, so it waits for the next `take_old`.
        self._retired: dict[str, _Kept] = {}
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        for path in sorted(folder.iterdir()):
            found = _read_mark(path)
            if found is None or found.name in self._kept:
                self._retired[path.name] = _Kept(path, 0, 0)
            else:
                self._kept[found.name] = _Kept(path, found.size, _used_at(path), stamp=found.stamp)

    def __contains__(self, name: str) -> bool:
        return name in self._kept

    def path(self, name: str) -> Path | None:
        """Returns a folder without counting that as a use."""
        return self._kept[name].path if name in self._kept else None

    def names(self) -> list[str]:
        return list(self._kept)

    def add(self, name: str, path: Path, size: int, stamp: str = "") -> None:
        """Adds a folder whose files are all there. `size` is in bytes. Raises OSError."""
        now = self._clock.now()
        mark = msgspec.json.encode(Mark(name, size, now, boot_id(), stamp))
        aside = path / f"{_MARK}.new"
        aside.write_bytes(mark)
        aside.rename(path / _MARK)
        users = self._kept[name].users if self.path(name) == path else 0
        self._kept[name] = _Kept(path, size, now, users, stamp)

    def stamp(self, name: str) -> str:
        return self._kept[name].stamp

    def claim(self, name: str) -> str:
        return f"{name}/{self._kept[name].path.name}"

    def _find(self, claim: str) -> _Kept | None:
        name, _, folder = claim.partition("/")
        kept = self._kept.get(name)
        if kept is not None and folder in ("", kept.path.name):
            return kept
        return self._retired.get(folder)

    def retire(self, name: str) -> None:
        """Gives a folder to no further attempt."""
        kept = self._kept.pop(name)
        kept.former_name = name
        self._retired[kept.path.name] = kept
        with suppress(OSError):
            (kept.path / _MARK).unlink()

    def unused_retired(self, name: str) -> list[Path]:
        """Returns the retired folders that had this name, and have no user."""
        return [x.path for x in self._retired.values() if x.former_name == name and not x.users]

    def reinstate(self, path: Path) -> None:
        """Gives a retired folder its name back. Raises OSError."""
        kept = self._retired[path.name]
        self.add(kept.former_name, path, kept.size, kept.stamp)
        del self._retired[path.name]

    def acquire(self, claim: str) -> Path | None:
        """Returns a folder and adds a user, or None if there is no such folder."""
        kept = self._find(claim)
        if kept is None:
            return None
        kept.users += 1
        return kept.path

    def forget(self, name: str) -> None:
        """Forgets a folder that cannot be used. The caller removes it."""
        self._kept.pop(name, None)

    def release(self, claim: str) -> None:
        """Removes a user."""
        kept = self._find(claim)
        if kept is None or not kept.users:
            return
        kept.users -= 1
        if kept.path.name in self._retired:
            return
        kept.used_at = self._clock.now()
        try:
            os.utime(kept.path / _MARK, (kept.used_at / 1000, kept.used_at / 1000))
        except OSError:
            self.retire(claim.partition("/")[0])  # The folder was deleted, so it is made again.

    def list_idle(self, on_evicted: Callable[[Path], None]) -> list[Idle]:
        """`on_evicted` is called when a folder is forgotten, before its files are removed."""

        async def drop(index: dict[str, _Kept], name: str, kept: _Kept) -> None:
            if index.get(name) is kept and not kept.users:
                # After a crash, a folder that is partly removed must not count as complete.
                with suppress(FileNotFoundError, NotADirectoryError):
                    (kept.path / _MARK).unlink()
                del index[name]
                on_evicted(kept.path)
                await asyncio.to_thread(remove, str(kept.path))

        return [
            Idle(kept.path, kept.size, kept.used_at, partial(drop, index, name, kept))
            for index in (self._retired, self._kept)
            for name, kept in index.items()
            if not kept.users
        ]

    def take_old(self) -> list[Path]:
        """Forgets folders without a user that were not used for long, or for which there is no
        room. Returns them, the longest unused first, so that the caller can remove them. Those that
        are retired or were never complete come before them."""
        now = self._clock.now()
        removed = [kept.path for kept in self._retired.values() if not kept.users]
        for path in removed:
            del self._retired[path.name]
        total = sum(kept.size for kept in self._kept.values())
        unused = [item for item in self._kept.items() if not item[1].users]
        for name, kept in sorted(unused, key=lambda item: item[1].used_at):
            if total <= self._max_bytes and now - kept.used_at < MAX_UNUSED_MS:
                break
            total -= kept.size
            del self._kept[name]
            removed.append(kept.path)
        return removed


def discard_suspects(folder: Path, is_suspect: Callable[[int, str], bool]) -> None:
    """Makes the folders incomplete that a power cut may have damaged. `folder` is the worker's.
    Call it before they are opened. Raises OSError."""
    for place in _PLACES:
        for path in (folder / place).glob("*"):
            if (mark := _read_mark(path)) is not None and is_suspect(mark.made, mark.boot):
                (path / _MARK).unlink()


def _read_mark(path: Path) -> Mark | None:
    try:
        return msgspec.json.decode((path / _MARK).read_bytes(), type=Mark)
    except (OSError, msgspec.DecodeError):
        return None


def _used_at(path: Path) -> int:
    return (path / _MARK).stat().st_mtime_ns // 1_000_000


def size_of(folder: Path) -> int:
    """Returns how many bytes the files below `folder` take on the disk. The size of a file with
    several hard links is divided by their number."""
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            found = os.lstat(os.path.join(parent, name))
            total += found.st_blocks * 512 // max(1, found.st_nlink)
    return total
