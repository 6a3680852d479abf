"""Writes and verifies one automatic backup, in the upkeep process."""

from __future__ import annotations

import asyncio
import errno
import os
import shutil
from contextlib import closing, suppress
from pathlib import Path

from grampus.domain.datasets.records import SUFFIX
from grampus.domain.health.upkeep import Backup
from grampus.domain.scalars.size import describe_size
from grampus.errors import Refused
from grampus.ledger.apply_versions import DATASET_VERSION
from grampus.ledger.backup import Contents
from grampus.ledger.bucket.queries import find_objects
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.server.backups.folder import BLOBS, BackupFolder
from grampus.server.backups.shelf import DAMAGED, PARTIAL, Shelf, backup_name
from grampus.server.upkeep.backups.rotation import Disk, rotate, stored_path
from grampus.server.upkeep.backups.upload import upload
from grampus.server.upkeep.jobs import LEDGER, Found, TakeBackup, Tell, Wanted
from grampus.storage.pace import Pace, hash_file, read_from_disk, sync
from grampus.storage.sqlite import Database
from grampus.storage.sqlite.errors import Damaged
from grampus.system.disk_space import free_and_reserve

#: Hashes in one query, and in one notice.
PAGE_SIZE = 500


def take_backup(job: TakeBackup, tell: Tell, pace: Pace) -> None:
    """Raises GrampusError and OSError, and then leaves nothing behind."""
    shelf = job.shelf
    number = 1 + max((x.number for x in (*shelf.backups(), *shelf.in_folders(DAMAGED))), default=0)
    final = shelf.destination / backup_name(number, job.now, shelf.cluster)
    folder = BackupFolder(f"{final}{PARTIAL}", pace.rest)
    shelf.destination.mkdir(mode=0o700, parents=True, exist_ok=True)
    room = _Room(shelf, is_kept=job.bucket is None)
    try:
        try:
            _copy_ledger(job, folder, room, pace)
        except Damaged as error:
            tell(Found(LEDGER, job.ledger, str(error)))
            raise
        _leave_out_records(folder.ledger)
        sync(folder.ledger)
        ledger_hash = hash_file(folder.ledger, pace.rest)
        with closing(Database.open(folder.ledger, readonly=True)) as copy:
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
            asyncio.run(upload(job.bucket, shelf, Backup(number, job.now, ""), folder, contents))
    finally:
        shutil.rmtree(folder.path, ignore_errors=True)
    if contents.missing:
        tell(rotate(shelf, pace.rest))
        raise Refused(
            f"it was written without {len(contents.missing)} of the stored files, because no"
            f" reachable server has them. The first is {contents.missing[0]}"
        )


class _Room:
    """Refuses the bytes that a backup mustn't take."""

    def __init__(self, shelf: Shelf, *, is_kept: bool) -> None:
        self._folder, self._taken = shelf.destination, 0
        self.is_local = shelf.shares_disk(self._folder)
        self._limit = Disk.of(shelf.data).share if self.is_local and is_kept else None

    def take(self, size: int) -> None:
        self._taken += size
        free, reserve = free_and_reserve(self._folder)
        skipped = f"it was skipped, because it needs {describe_size(self._taken)} or more"
        if self._limit is not None and self._taken > self._limit:
            raise Refused(f"{skipped}, which is over a tenth of the disk of {self._folder}")
        if size > free - reserve:
            raise Refused(f"{skipped}, and the disk of {self._folder} is almost full")


def _copy_ledger(job: TakeBackup, folder: BackupFolder, room: _Room, pace: Pace) -> None:
    with closing(Database.open(job.ledger, readonly=True)) as ledger:
        pages = ledger.value("PRAGMA page_count") - ledger.value("PRAGMA freelist_count")
        size = pages * ledger.value("PRAGMA page_size")
        # If it can never fit, the old ones needn't make way for it.
        may_fit = room.is_local and size <= Disk.of(job.shelf.data).share
        rotate(job.shelf, pace.rest, coming=size if may_fit else 0)
        room.take(size)
        folder.path.mkdir(mode=0o700)
        (folder.path / BLOBS).mkdir(mode=0o700)
        ledger.rest_with(pace.rest)
        pace.output = folder.ledger
        ledger.copy_to(folder.ledger)
        pace.output = None


def _leave_out_records(path: Path) -> None:
    """A backup would keep recorded requests beyond their `keep`. Only blobs contain them."""
    with closing(Database.open(path)) as copy:
        if RunQueries(copy, GraphCache()).has_version(DATASET_VERSION):
            for table in ("dataset_version", "dataset_blob"):
                copy.execute(f"DELETE FROM {table} WHERE name GLOB ?", (f"*{SUFFIX}",))
        copy.execute("PRAGMA journal_mode = DELETE")


class _Blobs:
    """Gives a backup its blobs: as hard links where that is possible, and otherwise as copies."""

    def __init__(self, shelf: Shelf, folder: BackupFolder, room: _Room, pace: Pace) -> None:
        self._shelf, self._folder, self._room, self._pace = shelf, folder, room, pace
        self._earlier = [BackupFolder(each.location) for each in reversed(shelf.in_folders())]

    def add_all(self, ledger: Database, tell: Tell) -> Contents:
        """Leaves out what the bucket has."""
        queries, after = RunQueries(ledger, GraphCache()), ""
        sizes, missing = dict[str, int](), list[str]()
        while page := queries.named_blobs(after, PAGE_SIZE):
            in_bucket, after = find_objects(queries, page), page[-1]
            needed = [hash for hash in page if hash not in in_bucket]
            if absent := [hash for hash in needed if not self._add(hash)]:
                tell(Wanted(absent))
                absent = [hash for hash in absent if not self._add(hash)]
            missing += absent
            sizes |= {hash: self._folder.size(hash) for hash in needed if hash not in absent}
        return Contents(sizes, tuple(missing))

    def _add(self, hash: str) -> bool:
        """Returns False if there is no intact copy. Any link is better than a copy."""
        self._pace.rest()
        sources = [Path(stored_path(self._shelf, hash)), *(x.blob(hash) for x in self._earlier)]
        target = self._folder.blob(hash)
        for place in (self._link, self._copy):
            for source in sources:
                if place(source, target) and self._is_intact(hash):
                    return True
                target.unlink(missing_ok=True)
        return False

    def _is_intact(self, hash: str) -> bool:
        """What the last backup shares was read then, and the scrub keeps reading it. But a file
        that the store has set aside since must not pass."""
        target = self._folder.blob(hash)
        with suppress(OSError):
            was_damaged = os.path.exists(f"{self._shelf.data}/blobs/damaged/{hash}")
            if self._earlier and target.samefile(self._earlier[0].blob(hash)) and not was_damaged:
                return True
        with suppress(OSError):
            return hash_file(target, self._pace.rest) == hash
        return False

    def _link(self, source: Path, target: Path) -> bool:
        with suppress(OSError):
            os.link(source, target)
            return True
        return False

    def _copy(self, source: Path, target: Path) -> bool:
        try:
            self._room.take(source.stat().st_size)
            self._pace.output = target
            with target.open("wb") as file:
                file.writelines(read_from_disk(source, self._pace.rest))
            sync(target)
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.EIO):
                raise
            return False
        finally:
            self._pace.output = None
        return True
