"""Reads what the ledgers of all releases say about themselves, without changing the file."""

from __future__ import annotations

from pathlib import Path

from msgspec import Struct

from grampus.domain.cluster.history import REVISIONS_PER_HISTORY
from grampus.errors import Diverged
from grampus.ledger.versions import OLDEST_APPLIED
from grampus.storage.sqlite import Database
from grampus.storage.sqlite.database import damaged
from grampus.storage.sqlite.migrations import schema_version

APPLIED = "SELECT value FROM meta WHERE key = 'applied_index'"


class Header(Struct, frozen=True):
    """`Ledger` describes the fields."""

    apply_version: int
    applied_index: int
    members: bytes
    history: str
    earlier_histories: int
    has_checksums: bool

    @property
    def is_old(self) -> bool:
        """True if `Ledger` refuses the file, because its rules are gone."""
        return self.apply_version < OLDEST_APPLIED

    @property
    def needs_migration(self) -> bool:
        return self.is_old or not self.has_checksums


def read_header(path: Path) -> Header | None:
    """Returns None if there is no ledger yet. Raises Damaged and Diverged, as `Ledger` does."""
    if not path.exists():
        return None
    database = Database.open(path, readonly=True)
    try:
        check_wal(database, str(path))
        if schema_version(database) == 0:
            return None
        meta = dict(database.query("SELECT key, value FROM meta ORDER BY key"))
    finally:
        database.close()
    if why := meta.get("diverged"):
        raise Diverged(why)
    history = meta.get("history") or ""
    return Header(
        apply_version=meta["apply_version"],
        applied_index=meta["applied_index"],
        members=meta.get("members", b""),
        history=history,
        earlier_histories=meta["revision"] // REVISIONS_PER_HISTORY if history else -1,
        has_checksums=database.has_checksums,
    )


def check_wal(database: Database, path: str) -> None:
    """After a crash, SQLite keeps the WAL up to its first damaged frame. If a checkpoint has
    already moved later frames, that would mix old pages with new ones."""
    if database.wal_size() and (moved := database.value_without_wal(APPLIED)) is not None:
        if schema_version(database) == 0 or moved > database.value(APPLIED):
            raise damaged(path, "its WAL has lost its end")
