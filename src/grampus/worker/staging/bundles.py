"""Unpacks bundles: each zip file from the blob store becomes a folder that all its attempts use.

A folder gets its final name, `<name>.tree`, only when it is complete. A power failure, a failing
disk or a warm attempt can change it later, so it is compared with the zip file before it is used.

The zip file is checked before anything is written: no path leaves the folder, there are no links,
and sizes are limited. A *user* of a folder is an attempt that needs it. Folders without a user are
removed when there are too many, the longest unused first.
"""

from __future__ import annotations

import asyncio
import logging
import os
import shutil
import stat
import tempfile
import time
import zipfile
import zlib
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path, PurePosixPath
from typing import IO, NamedTuple
from weakref import WeakValueDictionary

from grampus.domain.definition.file_dates import FileDates
from grampus.domain.training.unlisted_files import UNLISTED
from grampus.errors import GrampusError
from grampus.system.disk_space import require_room
from grampus.system.own_changes import deployed_time
from grampus.worker.disk.idle import Idle
from grampus.worker.process.file_tree import TreeModified, mark_unmodified, remove
from grampus.worker.staging.checks.checked_tree import CheckedTree
from grampus.worker.staging.checks.contents import Contents
from grampus.worker.staging.checks.sharing import EVER, Since

log = logging.getLogger("grampus.worker")

#: Size limit of all files of a bundle together.
MAX_UNPACKED_BYTES = 256 * 1024 * 1024
MAX_FILES = 10_000
MAX_PATH_LENGTH = 512
#: Maximum length of the name of a file or folder on Linux, in bytes.
MAX_NAME_BYTES = 255
#: How many unpacked bundles are kept. Only those without a user are removed.
MAX_BUNDLES = 32
_SUFFIX = ".tree"
_PIECE_BYTES = 1024 * 1024
_NO_DATES = (
    "its deployed files are all dated 2001, because the worker's disk rounds the times of files."
    " Tools that compare times, such as make, may miss your edits. To fix that, move the worker's"
    " data folder to a disk that keeps nanoseconds"
)


class BadBundle(GrampusError):
    """The bundle cannot be unpacked. The text contains the reason."""


class Archive(NamedTuple):
    file: Path
    dates: FileDates | None = None


class Bundles:
    """The unpacked bundles of a worker, by `Invocation.dated_bundle`. Use it on the event loop."""

    def __init__(self, folder: Path, max_bundles: int = MAX_BUNDLES) -> None:
        self._folder, self._prefix = folder, f"{folder}/"
        self._max_bundles = max_bundles
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        #: Number of users by name of the folder, the longest unused first.
        self._users: dict[str, int] = {}
        #: When each was last released, in wall ms.
        self._used_at: dict[str, int] = {}
        #: The folders that this process has unpacked or compared, by name.
        self._trees: dict[str, CheckedTree] = {}
        self._locks = WeakValueDictionary[str, asyncio.Lock]()
        #: By workflow: the last folder whose missing dates it was warned about.
        self._warned: dict[str, str] = {}
        self._count = 0
        for path in sorted(folder.iterdir()):
            # Older versions used the hash alone as the name. Their attempts may still be running,
            # so such a folder is only removed like any other unused one.
            if path.suffix in ("", _SUFFIX):
                self._users[path.name] = 0
            else:
                shutil.rmtree(path, ignore_errors=True)

    def acquire(self, bundle: str, since: Since) -> CheckedTree | None:
        """Returns a bundle and adds a user; None if it has to be unpacked or read first."""
        tree = self._trees.get(_name(bundle))
        return (
            tree if tree is not None and tree.check_now(since) and self.add_user(bundle) else None
        )

    def add_user(self, bundle: str) -> bool:
        """Adds a user, for an attempt that an earlier process has launched. Returns False if there
        is no such folder."""
        name = _name(bundle)
        if name not in self._users:
            return False
        self._users[name] = self._users.pop(name) + 1
        return True

    def folder(self, bundle: str) -> str:
        return f"{self._prefix}{bundle}{_SUFFIX}"

    async def unpack(
        self, bundle: str, fetch: Callable[[], Awaitable[Archive]], since: Since
    ) -> CheckedTree:
        """Returns a bundle and adds a user. `fetch` returns the zip file. Raises what that raises,
        BadBundle and OSError."""
        name = _name(bundle)
        self._users.setdefault(name, 0)
        self.add_user(bundle)  # So it isn't removed meanwhile.
        try:
            tree = self._trees.get(name)
            if tree is None or not await asyncio.to_thread(tree.check, since):
                tree = await self._replace(name, await fetch())
        except BaseException:
            self.release(bundle)
            raise
        return tree

    async def _replace(self, name: str, archive: Archive) -> CheckedTree:
        async with self._locks.setdefault(name, asyncio.Lock()):
            if (old := self._trees.get(name)) is not None:
                if not old.difference:
                    return old  # Another attempt was first.
                log.warning("%s/%s has changed, so it is unpacked again", old.path, old.difference)
                self._trees.pop(name).close()
            places = archive, self._aside(name), self._folder / name
            tree = self._trees[name] = await asyncio.to_thread(_open, *places, may_keep=old is None)
            await self._remove_old()
            return tree

    def take_date_warnings(self, tree: CheckedTree, workflow: str) -> tuple[str, ...]:
        """For a bundle that should have dates. If it has none, this warns once after each change
        of a workflow's files, which is when a tool can miss an edit."""
        contents = tree.contents
        if contents.times or not contents.files or self._warned.get(workflow) == tree.path:
            return ()
        self._warned[workflow] = tree.path
        return (_NO_DATES,)

    def release(self, bundle: str) -> None:
        """Removes a user."""
        self._users[_name(bundle)] -= 1
        self._used_at[_name(bundle)] = time.time_ns() // 1_000_000

    async def _remove_old(self) -> None:
        """Removes unused bundles beyond the limit."""
        unused = [name for name, users in self._users.items() if users == 0]
        for name in unused[: max(0, len(self._users) - self._max_bundles)]:
            await self._drop(name)

    async def list_idle(self) -> list[Idle]:
        """Bundles from an earlier process have no known size, and go first."""
        sizes = {name: tree.contents.size for name, tree in self._trees.items()}
        return [
            Idle(name, sizes.get(name, 0), self._used_at.get(name, 0), partial(self._drop, name))
            for name, users in self._users.items()
            if not users
        ]

    async def _drop(self, name: str) -> None:
        """Renames it first, so that an incomplete folder never has the final name."""
        if self._users.get(name) != 0:  # An attempt has taken or removed it meanwhile.
            return
        del self._users[name]
        self._used_at.pop(name, None)
        if name in self._trees:
            self._trees.pop(name).close()
        aside = self._aside(name)
        with suppress(FileNotFoundError):
            (self._folder / name).rename(aside)
        await asyncio.to_thread(remove, str(aside))

    def _aside(self, name: str) -> Path:
        """Returns a path for temporary use. The next start removes what is left there."""
        self._count += 1
        return self._folder / f"{name}.{self._count}.aside"


def _name(bundle: str) -> str:
    return bundle + _SUFFIX


def _open(archive: Archive, aside: Path, final: Path, *, may_keep: bool) -> CheckedTree:
    """Unpacks a bundle. With `may_keep`, a folder from an earlier process stays if it is right."""
    dates = archive.dates if archive.dates and _keeps_dates(final.parent) else None
    with _refusing_damage(), zipfile.ZipFile(archive.file) as file:
        contents = Contents(check(file, MAX_FILES, MAX_UNPACKED_BYTES), dates)
    if may_keep and (tree := _if_right(final, contents)):
        return tree
    unpack_archive(archive.file, aside, final)
    for path, time_ns in contents.times.items():
        os.utime(f"{final}{path}", ns=(time_ns, time_ns))
    if tree := _if_right(final, contents):
        return tree
    raise TreeModified(f"{final} has changed right after it was unpacked: check the disk")


def _keeps_dates(folder: Path) -> bool:
    """Returns False on a disk that rounds times, where every dated file would look written."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    time_ns = deployed_time(10**12)
    with tempfile.TemporaryFile(dir=folder) as file:
        os.utime(file.fileno(), ns=(time_ns, time_ns))
        if os.fstat(file.fileno()).st_mtime_ns == time_ns:
            return True
    log.warning("the disk of %s rounds the times of files, so deployed files get no dates", folder)
    return False


def _if_right(folder: Path, contents: Contents) -> CheckedTree | None:
    tree = CheckedTree(str(folder), contents)
    if tree.check(EVER):
        return tree
    tree.close()
    return None


@contextmanager
def _refusing_damage() -> Iterator[None]:
    try:
        yield
    except (zipfile.BadZipFile, zlib.error, EOFError, NotImplementedError, RuntimeError) as error:
        raise BadBundle(f"the bundle cannot be unpacked: {error}") from None


def unpack_archive(
    archive: Path,
    aside: Path,
    final: Path,
    limits: tuple[int, int] | None = None,
    content: IO[bytes] | None = None,
) -> None:
    """Unpacks the zip file in `aside` and renames the result to `final`. `limits` are the most
    files and bytes of a task's archive, whose unlisted files are skipped. With `content`, it reads
    that instead."""
    max_files, max_bytes = limits or (MAX_FILES, MAX_UNPACKED_BYTES)
    old = aside.with_suffix(".old")
    try:
        with _refusing_damage(), zipfile.ZipFile(content or archive) as file:
            members = check(file, max_files, max_bytes)
            if limits is not None:
                members = [each for each in members if not each.filename.startswith(UNLISTED)]
                require_room(archive, sum(member.file_size for member in members))
            aside.mkdir(mode=0o700, parents=True)
            _extract(file, members, aside, max_bytes)
        mark_unmodified(str(aside))
        # A folder may exist already: one that was modified, or one that is not intact.
        with suppress(FileNotFoundError):
            final.rename(old)
        aside.rename(final)
    finally:
        shutil.rmtree(aside, ignore_errors=True)
        shutil.rmtree(old, ignore_errors=True)


def check(
    file: zipfile.ZipFile, max_files: int = MAX_FILES, max_bytes: int = MAX_UNPACKED_BYTES
) -> list[zipfile.ZipInfo]:
    """Returns the members to extract. Raises BadBundle if the zip file breaks a rule."""
    members = file.infolist()
    if len(members) > max_files:
        raise BadBundle(f"the bundle has {len(members)} files; {max_files} are allowed")
    if sum(member.file_size for member in members) > max_bytes:
        raise BadBundle(f"the bundle has more than {max_bytes:,} bytes when unpacked")
    seen: set[str] = set()
    for member in members:
        name = member.filename
        path = PurePosixPath(name)
        kind = stat.S_IFMT(member.external_attr >> 16)
        if (
            not name
            or name != member.orig_filename
            or len(name) > MAX_PATH_LENGTH
            or "\\" in name
            or "\0" in name
            or path.is_absolute()
            or ".." in path.parts
            or not path.parts
            or max(len(os.fsencode(part)) for part in path.parts) > MAX_NAME_BYTES
        ):
            shown = name[:MAX_PATH_LENGTH]
            raise BadBundle(f"the bundle has a path that is not allowed: {shown!r}")
        if kind not in (0, stat.S_IFREG, stat.S_IFDIR):
            raise BadBundle(f"the bundle has a link or a special file: {name!r}")
        if str(path) in seen:
            raise BadBundle(f"the bundle has {name!r} twice")
        seen.add(str(path))
    return members


def _extract(
    file: zipfile.ZipFile, members: list[zipfile.ZipInfo], folder: Path, max_bytes: int
) -> None:
    """Extracts the members. Counts the actual bytes, because the sizes in the headers may be
    wrong."""
    left = max_bytes
    for member in members:
        target = folder / member.filename
        try:
            if member.is_dir():
                target.mkdir(mode=0o700, parents=True, exist_ok=True)
                continue
            target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            executable = (member.external_attr >> 16) & stat.S_IXUSR
            mode = 0o700 if executable else 0o600
            fd = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, mode)
        except (FileExistsError, NotADirectoryError, IsADirectoryError):
            raise BadBundle(
                f"the bundle has {member.filename!r} both as file and as folder"
            ) from None
        with open(fd, "wb") as out, file.open(member) as data:
            while piece := data.read(_PIECE_BYTES):
                left -= len(piece)
                if left < 0:
                    most = f"{max_bytes:,}"
                    raise BadBundle(f"the bundle has more than {most} bytes unpacked")
                out.write(piece)
