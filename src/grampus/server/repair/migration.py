"""Replaces the ledger of an earlier release with a copy that this one can open.

The copy is made and checked first, and one rename switches to it. Until then, the folder is as the
earlier release left it. The caller has locked the folder.
"""

from __future__ import annotations

import logging
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import islice
from pathlib import Path

from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.errors import FolderError
from grampus.ledger.header import Header, read_header
from grampus.ledger.ledger import Ledger
from grampus.ledger.migrations.old_files import copy_migrated
from grampus.server.repair.files import link_or_copy
from grampus.server.repair.ledger_switch import LedgerReady
from grampus.server.repair.log_tail import LogTail, begins_with_current_rules
from grampus.storage.generation import Generation
from grampus.storage.sqlite import Database
from grampus.storage.sqlite.errors import storage_failed
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import NORMAL

log = logging.getLogger("grampus.repair")

#: This folder keeps the ledger and the log as they were before a migration.
BEFORE_UPGRADE = "before-upgrade"


def migrate_snapshot(path: Path) -> bool:
    """Migrates an unpacked ledger if it needs that, and returns True then. It has no log, so the
    result is exact."""
    if (header := read_header(path)) is None or not header.needs_migration:
        return False
    copy = path.with_name("migrated.db")
    copy_migrated(path, copy)
    _empty_wal(path)
    copy.rename(path)
    return True


def migrate_node(folder: Path, disk: Disk) -> None:
    """Migrates the ledger of a single node if it needs that, or rebuilds a lost one from an earlier
    release's log. Raises FolderError and StorageFailed."""
    generation = Generation(folder, 0)
    path = generation.ledger / LEDGER_FILE
    header = read_header(path)
    if not (_has_old_log(generation) if header is None else header.needs_migration):
        return
    with _new_copy(generation) as copy:
        if header is not None:
            copy_migrated(path, copy)
        is_old = header is None or header.is_old
        if is_old:
            apply_whole_log(generation, copy, header)
        _empty_wal(path)
        if is_old:
            keep_before_upgrade(generation, disk)
        disk.sync_file(copy)
        disk.sync_folder(path.parent)
        disk.rename(copy, path)
        disk.sync_folder(path.parent)
    shutil.rmtree(copy.parent, ignore_errors=True)


def migrate_server(generation: Generation, header: Header, disk: Disk) -> LedgerReady:
    """Prepares the ledger that continues a server's log.

    An old ledger may be migrated on only one server (`ledger_choice.py`). Adding checksums changes
    no row, so each server does that by itself."""
    with _new_copy(generation) as copy:
        copy_migrated(generation.ledger / LEDGER_FILE, copy)
        index = header.applied_index
        if header.is_old:
            index = _apply_committed(generation, copy, header)
            keep_before_upgrade(generation, disk)
    return LedgerReady("the ledger is migrated", generation, copy, index)


def apply_whole_log(generation: Generation, copy: Path, header: Header | None) -> None:
    """Applies all entries that a copy lacks. `header` is that of its original, if it has one."""
    tail = LogTail(generation.folder, 1 if header is None else header.apply_version)
    with _opened(generation, copy) as (ledger, durable_log):
        tail.apply(ledger, durable_log.entries(ledger.applied_index + 1))


def _apply_committed(generation: Generation, copy: Path, header: Header) -> int:
    """Returns the index that the copy has afterward. Another leader may still replace the later
    entries, so they are only tried. Raft commits them, and then every server applies them alike."""
    tail = LogTail(generation.folder, header.apply_version)
    with _opened(generation, copy) as (ledger, durable_log):
        applied = ledger.applied_index
        for entry in durable_log.entries(applied + 1):
            if entry.change != NORMAL:  # The choice may not have involved all members.
                raise tail.refusal(entry, "changes the members")
        committed = max(applied, min(durable_log.hard_state.commit, durable_log.last_index))
        entries = durable_log.entries(applied + 1)
        tail.apply(ledger, islice(entries, committed - applied))
        with ledger.one_transaction():
            ledger.database.execute("SAVEPOINT trial")
            tail.apply(ledger, entries)
            ledger.database.execute("ROLLBACK TO trial")
    return committed


def keep_before_upgrade(generation: Generation, disk: Disk) -> None:
    """Copies a ledger that is about to be replaced, and its log. Raises StorageFailed."""
    kept = generation.folder / BEFORE_UPGRADE
    shutil.rmtree(kept, ignore_errors=True)
    try:
        kept.mkdir(mode=0o700)
        # The log goes on, so a link to it would change.
        for name, part, copy in (
            ("ledger", generation.ledger, link_or_copy),
            ("log", generation.log, shutil.copy),
        ):
            (kept / name).mkdir(mode=0o700)
            for file in filter(Path.is_file, part.iterdir()):
                copy(file, kept / name / file.name)
                disk.sync_file(kept / name / file.name)
            disk.sync_folder(kept / name)
    except OSError as error:
        shutil.rmtree(kept, ignore_errors=True)
        raise storage_failed("write", kept, error) from error
    disk.sync_folder(kept)
    disk.sync_folder(generation.folder)
    log.warning("the earlier release's ledger and log stay in %s until you delete it", kept)


def _has_old_log(generation: Generation) -> bool:
    if not generation.has_log:
        return False
    with closing(DurableLog.open(generation.log)) as durable_log:
        if durable_log.first_index != 1 or not durable_log.last_index:
            return False
        return not begins_with_current_rules(durable_log.read(1))


@contextmanager
def _new_copy(generation: Generation) -> Iterator[Path]:
    """Yields a path on the ledger's disk, and deletes the copy after a failure."""
    log.warning("migrating the ledger in %s", generation.folder)
    folder = generation.folder / "ledger" / "repair"
    shutil.rmtree(folder, ignore_errors=True)
    try:
        folder.mkdir(mode=0o700, parents=True)
    except OSError as error:
        raise storage_failed("make", folder, error) from error
    try:
        yield folder / LEDGER_FILE
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)
        raise


@contextmanager
def _opened(generation: Generation, copy: Path) -> Iterator[tuple[Ledger, DurableLog]]:
    with (
        closing(DurableLog.open(generation.log)) as durable_log,
        closing(Ledger(copy, checksums=True)) as ledger,
    ):
        durable_log.check_continues(ledger.applied_index)
        yield ledger, durable_log
        # Only the file is moved. Closing it would move the WAL into it too, but hide a full disk.
        ledger.checkpoint()


def _empty_wal(path: Path) -> None:
    """Moves the WAL into its file, because it wouldn't fit the copy that gets the same name."""
    with closing(Database.open(path)) as database:
        database.checkpoint()
    if Path(f"{path}-wal").exists():
        raise FolderError(f"another program has {path} open: end it, and start again")
