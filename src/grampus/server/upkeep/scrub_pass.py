"""Reads every file that a server keeps, in the upkeep process. It changes nothing."""

from __future__ import annotations

import errno
import os
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import NamedTuple

from grampus.errors import Refused
from grampus.server.backups.folder import BLOBS, BackupFolder
from grampus.server.upkeep import jobs
from grampus.server.upkeep.backups.rotation import is_in_store
from grampus.server.upkeep.jobs import Found, Position, Progress, Scrub, Tell
from grampus.storage.pace import Rest, forget_cached, hash_file
from grampus.storage.sqlite import Database, StorageFailed
from grampus.storage.sqlite.errors import Damaged
from grampus.storage.wal.verify import verify_segment

#: Seconds between two notices of progress.
PROGRESS_S = 2.0
#: Pages of a database that are read at a time.
PAGES = 64


class _File(NamedTuple):
    kind: str
    path: Path
    size: int


def scrub(job: Scrub, tell: Tell, rest: Rest) -> None:
    """Raises Refused at the end if a file couldn't be read for another reason than damage."""
    total = sum(file.size for file in _list_files(job, rest))
    start = _order(job.start.kind or jobs.LEDGER, Path(job.start.path))
    done, told, problem = 0, -PROGRESS_S, ""
    for file in _list_files(job, rest):
        if (order := _order(file.kind, file.path)) >= start:
            try:
                for offset in _read(file, job.start.offset if order == start else 0, rest):
                    if time.monotonic() - told >= PROGRESS_S and not problem:
                        position = Position(file.kind, str(file.path), offset)
                        tell(Progress(position, min(done + offset, total), total))
                        told = time.monotonic()
            except (StorageFailed, Refused, OSError) as error:
                if not os.path.lexists(file.path):
                    continue  # The server has deleted it meanwhile.
                if _is_damage(error):
                    tell(Found(file.kind, str(file.path), str(error)))
                else:
                    problem = problem or str(error)
        done += file.size
    if problem:
        raise Refused(problem)
    tell(Progress(Position(), total, total))


def _order(kind: str, path: Path) -> tuple[int, Path]:
    return jobs.KINDS.index(kind), path


def _is_damage(error: Exception) -> bool:
    if isinstance(error, Refused) and isinstance(error.__cause__, OSError):
        return error.__cause__.errno in (errno.EIO, errno.ENOENT)
    if isinstance(error, OSError):
        return error.errno == errno.EIO
    return isinstance(error, Damaged | Refused)


def _list_files(job: Scrub, rest: Rest) -> Iterator[_File]:
    """Yields them in `_order`, and a blob with several names once."""
    seen = set[tuple[int, int]]()
    for kind, path in _list_paths(job):
        rest()
        with suppress(FileNotFoundError):
            status = (BackupFolder(path).ledger if kind == jobs.BACKUP else path).stat()
            if kind == jobs.BACKUP_BLOB:
                inode = status.st_dev, status.st_ino
                if inode in seen or is_in_store(job.shelf, path.name, status):
                    continue
                seen.add(inode)
            yield _File(kind, path, status.st_size)


def _list_paths(job: Scrub) -> Iterator[tuple[str, Path]]:
    backups = sorted(Path(each.location) for each in job.shelf.in_folders())
    yield jobs.LEDGER, Path(job.ledger)
    yield from ((jobs.LOG, path) for path in sorted(Path(job.log).glob("*.log")))
    yield from ((jobs.LOG_COPY, path) for path in sorted(Path(job.log_copies).glob("*.db")))
    for folder in sorted(Path(job.shelf.data).glob("blobs/??")):
        yield from ((jobs.BLOB, path) for path in _blobs_in(folder))
    yield from ((jobs.BACKUP, path) for path in backups)
    for folder in backups:
        yield from ((jobs.BACKUP_BLOB, path) for path in _blobs_in(folder / BLOBS))


def _blobs_in(folder: Path) -> list[Path]:
    return sorted(folder.glob("[0-9a-f]" * 64))


def _read(file: _File, offset: int, rest: Rest) -> Iterator[int]:
    """Yields the offsets at which a later process could continue."""
    yield offset
    if file.kind in (jobs.LEDGER, jobs.LOG_COPY):
        yield from _read_database(file.path, offset, rest)
    elif file.kind == jobs.LOG:
        forget_cached(file.path)
        verify_segment(file.path)
    elif file.kind == jobs.BACKUP:
        BackupFolder(file.path, rest).verify()
    elif hash_file(file.path, rest) != file.path.name:
        raise Damaged(f"{file.path} doesn't match its hash")


def _read_database(path: Path, offset: int, rest: Rest) -> Iterator[int]:
    # The plain file is closed last, because that releases this process's locks on it.
    with path.open("rb") as plain, closing(Database.open(path, readonly=True)) as database:
        database.rest_with(rest)
        if not database.has_checksums:
            database.check()
            return
        size = database.value("PRAGMA page_size")
        page: int | None = offset // size + 1
        while page is not None:
            yield (offset := (page - 1) * size)
            os.posix_fadvise(plain.fileno(), offset, PAGES * size, os.POSIX_FADV_DONTNEED)
            page = database.verify_pages(page, PAGES)
            rest()
