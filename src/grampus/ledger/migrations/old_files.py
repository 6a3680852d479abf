"""Makes a copy of an earlier release's ledger that `Ledger` can open."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from grampus.ledger.apply_versions import OLDEST_APPLIED
from grampus.ledger.migrations.scripts import migrate_schema
from grampus.storage.sqlite import Database
from grampus.storage.sqlite.migrations import schema_version

#: The releases whose rules are gone, by their apply versions.
_RELEASES = {1: "0.1", 9: "0.2", 10: "0.3", 11: "0.4", 12: "0.5", 13: "0.6", 14: "0.7"}


def release_of(version: int) -> str:
    """Returns the first release that has the rules of an apply version below `OLDEST_APPLIED`."""
    return next(name for newest, name in _RELEASES.items() if newest >= version)


def copy_migrated(source: Path, copy: Path) -> None:
    """Writes a copy with page checksums, and at least the schema of `OLDEST_APPLIED`. It only reads
    `source`. Raises StorageFailed, and Damaged if the source is."""
    with closing(Database.open(source, readonly=True)) as original:
        # The copy's checksums would hide damage from before it.
        original.check(indexes=True)
        original.copy_to(copy, checksums=True)
    copy.chmod(0o600)
    with closing(Database.open(copy)) as database:
        if schema_version(database) < OLDEST_APPLIED:
            with database.transaction():
                migrate_schema(database, OLDEST_APPLIED)
                sql = "UPDATE meta SET value = ? WHERE key = 'apply_version'"
                database.execute(sql, (OLDEST_APPLIED,))
        database.check()
        # Closing would move the WAL into the file too, but hide a full disk.
        database.checkpoint()
