"""Deletes old backups: beyond `backup_keep`, beyond a tenth of the disk, and when it fills up."""

from __future__ import annotations

import os
import re
import shutil
from contextlib import suppress
from typing import NamedTuple

from grampus.domain.health.upkeep import Backup
from grampus.server.backups.folder import BLOBS, BackupFolder
from grampus.server.backups.shelf import (
    DAMAGED,
    DELETED,
    PARTIAL,
    Shelf,
    delete_backup,
    parse_location,
)
from grampus.server.task_logs.limits import MIN_FREE_BYTES
from grampus.server.upkeep.jobs import TakeBackup, Usage
from grampus.storage.pace import Rest
from grampus.system.portable import disk_bytes

#: How long the backups of a replaced or removed server are kept, in ms.
ORPHAN_MS = 7 * 86_400_000


class Disk(NamedTuple):
    """The data folder's disk, in bytes."""

    total: int
    free: int

    @classmethod
    def of(cls, folder: str) -> Disk:
        return cls(*disk_bytes(folder))

    @property
    def share(self) -> int:
        """The most that backups may take."""
        return self.total // 10

    @property
    def spare(self) -> int:
        """What can be written before anything comes close to being refused. Copies of logs are the
        first to go."""
        return self.free - min(MIN_FREE_BYTES, self.total // 10) * 3 // 2


class _Cost(NamedTuple):
    location: str
    ledger: int
    #: The blobs that neither the store nor a newer backup shares.
    blobs: int


def rotate(shelf: Shelf, rest: Rest, coming: int = 0) -> Usage:
    """Never deletes the newest backup. `coming` is the size of one that is about to be written to
    the data folder's disk."""
    for each in (*shelf.in_folders(PARTIAL), *shelf.in_folders(DELETED)):
        shutil.rmtree(each.location, ignore_errors=True)
    kept = shelf.backups()[-shelf.keep :]
    if not kept:
        return Usage(0, is_bloated=False)
    for each in shelf.in_folders(DAMAGED):
        if each.number < kept[-1].number:
            shutil.rmtree(each.location, ignore_errors=True)
    for each in shelf.in_folders():
        if each not in kept:
            delete_backup(each.location)
    if (in_bucket := [each for each in shelf.in_bucket() if each in kept]) != shelf.in_bucket():
        shelf.note_in_bucket(in_bucket)

    older = _measure(shelf, [x.location for x in kept if shelf.shares_disk(x.location)], rest)
    newest = older.pop() if older and older[-1].location == kept[-1].location else _Cost("", 0, 0)
    while older and not _fits(shelf, [*older, newest], coming):
        delete_backup(older.pop(0).location)
    is_bloated = newest.blobs > newest.ledger // 10 and not _fits(shelf, [newest], 0)
    return Usage(_total(older), is_bloated, newest.ledger, newest.blobs)


def is_orphaned(job: TakeBackup, owner: str, backup: Backup) -> bool:
    """Returns True for an old backup of a server that has left the cluster."""
    match = re.fullmatch(r"([a-z2-7]{16})(-[a-z2-7]{16})?", owner)
    if not (match and job.members) or job.now - backup.taken < ORPHAN_MS:
        return False
    from grampus.server.bootstrap.founding import raft_id  # It takes long to import.

    return raft_id(match[1]) not in job.members


def delete_orphans(job: TakeBackup) -> None:
    """Looks through the other folders in `backup_dir`, as far as this server may."""
    if not job.shelf.named:
        return
    for path in list(job.shelf.destination.parent.glob(f"*/auto-*-{job.shelf.cluster}")):
        parsed = parse_location(str(path))
        if parsed and is_orphaned(job, path.parent.name, parsed.backup):
            with suppress(OSError):
                delete_backup(str(path))
                path.parent.rmdir()


def _fits(shelf: Shelf, costs: list[_Cost], coming: int) -> bool:
    disk = Disk.of(shelf.data)
    return _total(costs) + coming <= disk.share and coming <= disk.spare


def _total(costs: list[_Cost]) -> int:
    return sum(each.ledger + each.blobs for each in costs)


def _measure(shelf: Shelf, locations: list[str], rest: Rest) -> list[_Cost]:
    """Both lists are oldest first."""
    costs, counted = [], set[int]()
    for location in reversed(locations):
        ledger = blobs = 0
        with suppress(FileNotFoundError), os.scandir(f"{location}/{BLOBS}") as entries:
            ledger = BackupFolder(location).ledger.stat().st_size
            for entry in entries:
                status = entry.stat()
                if status.st_ino not in counted and not is_in_store(shelf, entry.name, status):
                    counted.add(status.st_ino)
                    blobs += status.st_blocks * 512
                rest()
        costs.append(_Cost(location, ledger, blobs))
    return costs[::-1]


def stored_path(shelf: Shelf, hash: str) -> str:
    return f"{shelf.data}/blobs/{hash[:2]}/{hash}"


def is_in_store(shelf: Shelf, hash: str, status: os.stat_result) -> bool:
    """Returns True if the store has this very file."""
    try:
        return os.path.samestat(status, os.stat(stored_path(shelf, hash)))
    except FileNotFoundError:
        return False
