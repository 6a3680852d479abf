"""Writes and verifies one automatic backup, in the upkeep process."""

from __future__ import annotations

import asyncio
import errno
import os
import shutil
from contextlib import closing, suppress
from pathlib import Path

from grampus.domain.datasets.records import SUFFIX
from grampus.domain.scalars.size import describe_size
from grampus.errors import Refused
from grampus.ledger.backup import Contents
from grampus.ledger.bucket.queries import find_objects
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.server.backups.folder import BLOBS, BackupFolder
from grampus.server.backups.marker import explain_missing_disk
from grampus.server.backups.shelf import PARTIAL, Shelf, backup_name
from grampus.server.upkeep.backups.rotation import Disk, delete_orphans, rotate, stored_path
from grampus.server.upkeep.backups.upload import upload
from grampus.server.upkeep.jobs import BACKUP_BLOB, LEDGER, Found, TakeBackup, Tell, Usage, Wanted
from grampus.storage.pace import Pace, hash_file, read_from_disk, sync
from grampus.storage.sqlite import Database
from grampus.storage.sqlite.errors import Damaged
from grampus.system.disk_space import free_and_reserve

#: Hashes in one query, and in one notice.
PAGE_SIZE = 500
#: How much of what it shares with the last backup a new one reads again. The scrub reads the rest.
REREAD_BYTES = 1 << 30


def take_backup(job: TakeBackup, tell: Tell, pace: Pace) -> None:
    """Raises GrampusError and OSError, and then leaves nothing behind."""
    shelf = job.shelf
    if problem := explain_missing_disk(shelf):
        raise Refused(problem)
    number = shelf.next_number()
    final = shelf.destination / backup_name(number, job.now, shelf.cluster)
    folder = BackupFolder(f"{final}{PARTIAL}", pace.rest)
    local = BackupFolder(shelf.default_folder / folder.path.name)
    shelf.destination.mkdir(mode=0o700, parents=True, exist_ok=True)
    room = _Room(shelf, is_kept=job.bucket is None)
    try:
        try:
            prepared = _copy_ledger(job, folder, local, room, pace)
        except Damaged as error:
            tell(Found(LEDGER, job.ledger, str(error)))
            raise
        _leave_out_records(prepared)
        sync(prepared)
        ledger_hash = hash_file(prepared, pace.rest)
        if prepared != folder.ledger:
            _copy_file(prepared, folder.ledger, pace)
            if hash_file(folder.ledger, pace.rest) != ledger_hash:
                raise Refused(f"{shelf.destination} returned other bytes than it was given")
        with closing(Database.open(prepared, readonly=True)) as copy:
            copy.rest_with(pace.rest)
            copy.check()
            contents = _Blobs(shelf, folder, room, pace).add_all(copy, tell)
        if job.bucket is None:
            sync(folder.path / BLOBS)
            folder.seal(ledger_hash, contents)
            folder.path.rename(final)
            sync(final.parent)
            sync(final.parent.parent)
        else:
            asyncio.run(upload(job.bucket, job, number, folder, contents))
    finally:
        shutil.rmtree(local.path, ignore_errors=True)
        shutil.rmtree(folder.path, ignore_errors=True)
    shelf.note_last_number()
    if contents.missing:
        tell(rotate(shelf, pace.rest))
        raise Refused(
            f"it was written without {len(contents.missing)} of the stored files, because no"
            " reachable server has them (see grampus cluster check)"
        )
    delete_orphans(job)


class _Room:
    """Refuses the bytes that a backup mustn't take."""

    def __init__(self, shelf: Shelf, *, is_kept: bool) -> None:
        self._folder, self._taken = shelf.destination, 0
        self.is_local = shelf.shares_disk(self._folder)
        self._limit = Disk.of(shelf.data).share if self.is_local and is_kept else None

    def take_for_ledger(self, size: int, usage: Usage) -> None:
        """The newest backup stays until this one is verified. But if only replacing it can release
        deleted blobs, that may briefly exceed the share and use the reserve."""
        if not usage.is_bloated and self._limit is not None:
            self._taken += usage.newest_ledger
        self.take(size, frees_more=self.is_local and usage.is_bloated and usage.newest_blobs > size)

    def take(self, size: int, *, frees_more: bool = False) -> None:
        self._taken += size
        free, reserve = free_and_reserve(self._folder)
        if frees_more:
            reserve = min(reserve, free // 2)
        elif self._limit is not None and self._taken > self._limit:
            raise Refused(
                f"it was skipped, because the backups would need {describe_size(self._taken)} or"
                f" more, which is over a tenth of the disk of {self._folder}"
            )
        if size > free - reserve:
            raise Refused(
                f"it was skipped, because it needs {describe_size(size)} or more, and the disk of"
                f" {self._folder} is almost full"
            )


def _copy_ledger(
    job: TakeBackup, folder: BackupFolder, local: BackupFolder, room: _Room, pace: Pace
) -> Path:
    """Returns the copy. SQLite's locks often fail on a network disk, so it is made in `local` if
    the data folder's disk has room for it."""
    with closing(Database.open(job.ledger, readonly=True)) as ledger:
        pages = ledger.value("PRAGMA page_count") - ledger.value("PRAGMA freelist_count")
        size = pages * ledger.value("PRAGMA page_size")
        # If it can never fit, the old ones needn't make way for it.
        may_fit = room.is_local and size <= Disk.of(job.shelf.data).share
        room.take_for_ledger(size, rotate(job.shelf, pace.rest, coming=size if may_fit else 0))
        folder.path.mkdir(mode=0o700)
        (folder.path / BLOBS).mkdir(mode=0o700)
        ledger.rest_with(pace.rest)
        target = folder.ledger
        if not room.is_local and size <= Disk.of(job.shelf.data).spare:
            local.path.parent.mkdir(mode=0o700, exist_ok=True)
            local.path.mkdir(mode=0o700, exist_ok=True)
            target = local.ledger
        pace.output = target
        ledger.copy_to(target)
        pace.output = None
        return target


def _copy_file(source: Path, target: Path, pace: Pace) -> None:
    pace.output = target
    try:
        with target.open("wb") as file:
            file.writelines(read_from_disk(source, pace.rest))
        sync(target)
    finally:
        pace.output = None


def _leave_out_records(path: Path) -> None:
    """A backup would keep recorded requests beyond their `keep`. Only blobs contain them."""
    with closing(Database.open(path)) as copy:
        for table in ("dataset_version", "dataset_blob"):
            copy.execute(f"DELETE FROM {table} WHERE name GLOB ?", (f"*{SUFFIX}",))
        copy.execute("PRAGMA journal_mode = DELETE")


class _Blobs:
    """Gives a backup its blobs: as hard links where that is possible, and otherwise as copies."""

    def __init__(self, shelf: Shelf, folder: BackupFolder, room: _Room, pace: Pace) -> None:
        self._shelf, self._folder, self._room, self._pace = shelf, folder, room, pace
        self._earlier = [BackupFolder(each.location) for each in reversed(shelf.in_folders())]
        self._reread_bytes = 0

    def add_all(self, ledger: Database, tell: Tell) -> Contents:
        """Leaves out what the bucket has."""
        queries, after = RunQueries(ledger, GraphCache()), ""
        sizes, missing = dict[str, int](), list[str]()
        while page := queries.named_blobs(after, PAGE_SIZE):
            in_bucket, after = find_objects(queries, page), page[-1]
            needed = [hash for hash in page if hash not in in_bucket]
            if absent := [hash for hash in needed if not os.path.exists(self._stored(hash))]:
                tell(Wanted(absent))
            absent = [hash for hash in needed if not self._add(hash, tell)]
            missing += absent
            sizes |= {hash: self._folder.size(hash) for hash in needed if hash not in absent}
        return Contents(sizes, tuple(missing))

    def _stored(self, hash: str) -> Path:
        return Path(stored_path(self._shelf, hash))

    def _add(self, hash: str, tell: Tell) -> bool:
        """Returns False if there is no intact copy. Any link is better than a copy."""
        self._pace.rest()
        stored, target = self._stored(hash), self._folder.blob(hash)
        # The store comes twice, because the server replaces its copy if that is damaged.
        sources = [stored, stored, *(each.blob(hash) for each in self._earlier)]
        damaged = set[Path]()
        for place in (self._link, self._copy):
            for source in [each for each in sources if each not in damaged]:
                if place(source, target):
                    if (not damaged and self._is_left_to_scrub(hash)) or self._is_intact(hash):
                        return True
                    damaged.add(source)
                    self._report(source, tell)
                elif place == self._copy and source == stored and os.path.exists(stored):
                    tell(Wanted([hash]))  # It can't be read.
                target.unlink(missing_ok=True)
        return False

    def _report(self, damaged: Path, tell: Tell) -> None:
        if damaged == self._stored(damaged.name):
            tell(Wanted([damaged.name]))
        elif self._is_linked(damaged) and not self._was_set_aside(damaged.name):
            tell(Found(BACKUP_BLOB, str(damaged), f"{damaged} doesn't match its hash"))

    def _is_linked(self, source: Path) -> bool:
        with suppress(OSError):
            return source.samefile(self._folder.blob(source.name))
        return False

    def _was_set_aside(self, hash: str) -> bool:
        return os.path.exists(f"{self._shelf.data}/blobs/damaged/{hash}")

    def _is_left_to_scrub(self, hash: str) -> bool:
        """What the last backup shares has been read before. But a file that the store has set aside
        since must not pass."""
        if self._earlier and self._is_linked(self._earlier[0].blob(hash)):
            if (total := self._reread_bytes + self._folder.size(hash)) > REREAD_BYTES:
                return not self._was_set_aside(hash)
            self._reread_bytes = total
        return False

    def _is_intact(self, hash: str) -> bool:
        with suppress(OSError):
            return hash_file(self._folder.blob(hash), self._pace.rest) == hash
        return False

    def _link(self, source: Path, target: Path) -> bool:
        with suppress(OSError):
            os.link(source, target)
            return True
        return False

    def _copy(self, source: Path, target: Path) -> bool:
        try:
            self._room.take(source.stat().st_size)
            _copy_file(source, target, self._pace)
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.EIO):
                raise
            return False
        return True
