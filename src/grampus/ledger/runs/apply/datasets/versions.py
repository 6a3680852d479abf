"""Adds and deletes the versions of datasets, together with the references to their blobs."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from grampus.domain.datasets.records import is_records
from grampus.domain.datasets.versions import Content
from grampus.ledger.runs.apply.datasets.handing_on import record_write
from grampus.ledger.runs.apply.datasets.stack_rows import delete_stacks
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_rows import (
    KEEP_RELEASED_MS,
    VersionKey,
    latest_key,
    read_content,
    trial_of_line,
)
from grampus.ledger.runs.partition_rows import as_json


class Source(NamedTuple):
    """Where a version comes from. The table `dataset_version` describes the fields."""

    at: int
    keep: int | None = None
    added: int = 0
    run: str = ""
    workflow: str = ""
    task: str = ""
    attempt: int = 0
    worker: str = ""
    author: str = ""
    request: str = ""
    restored: int = 0


def add_version(
    tx: RunTransaction,
    name: str,
    trial: str,
    content: Content,
    blobs: Collection[str],
    source: Source,
    publisher: str = "",
    is_undo: bool = False,
    is_forced: bool = False,
) -> int | None:
    """Adds a version on top of the latest one, and returns its number. Returns None if the latest
    one has this content already, unless it `is_forced`. `publisher` is the atomic run whose draft
    it was. With `is_undo`, it always adds one, which descends from `source.restored`, even 0."""
    base = latest_key(tx.db, name, trial)
    forget_ticks(tx, trial_of_line(trial))
    before = read_content(tx.db, base)
    if before is not None and before.hash == content.hash and not (is_undo or is_forced):
        return None
    key = insert_version(tx, base, trial, content, source, publisher, is_undo)
    _refer(tx, *key, set(blobs))
    _end_partitions(tx, base._replace(trial=trial))
    return key.version


def insert_version(
    tx: RunTransaction,
    base: VersionKey,
    trial: str,
    content: Content,
    source: Source,
    publisher: str,
    is_undo: bool,
) -> VersionKey:
    """Writes the rows that all versions have, whether or not they are partitioned."""
    name = base.name
    version: int = tx.db.value(
        "INSERT INTO dataset VALUES (?1, ?2, ?3 + 1)"
        " ON CONFLICT DO UPDATE SET numbered = max(numbered, ?3) + 1 RETURNING numbered",
        (name, trial, base.version),
    )
    row = (
        name, trial, version, base.version, *source,
        content.hash, content.size, content.files, content.path, content.data,
    )  # fmt: skip
    tx.db.execute(f"INSERT INTO dataset_version VALUES ({', '.join('?' * len(row))})", row)
    if not trial and not is_records(name):
        parent = source.restored if source.restored or is_undo else base.version
        record_write(tx, name, version, parent, publisher or (source.run if source.task else ""))
    return VersionKey(name, trial, version)


def _end_partitions(tx: RunTransaction, last: VersionKey) -> None:
    tx.db.execute(
        "UPDATE dataset_partition SET last = ?3 WHERE name = ?1 AND line = ?2 AND last IS NULL",
        last,
    )
    delete_stacks(tx, last.name, last.trial)


def _forget_partitions(tx: RunTransaction, name: str, line: str, versions: Collection[int]) -> None:
    """Leaves the partitions themselves to `SweepPartitions`, because there can be many."""
    rows = "WHERE name = ? AND line = ? AND version IN (SELECT value FROM json_each(?))"
    values = name, line, as_json(list(versions))
    for table, key in (
        ("partitioned_version", "name, line, version"),
        ("partition_layer", "name, base_line, base"),
    ):
        sql = f"INSERT OR IGNORE INTO partition_sweep SELECT {key} FROM {table} {rows}"
        tx.db.execute(sql, values)
        tx.db.execute(f"DELETE FROM {table} {rows}", values)


def forget_ticks(tx: RunTransaction, trial: str) -> None:
    """Call it when a trial uses private versions. If it has started runs for certain ticks, they no
    longer count for those: backfills would skip the ticks, and followers would write real data."""
    if trial:
        tx.db.execute(
            "DELETE FROM run_tick WHERE backfill = '' AND run IN (SELECT t.run FROM trial_run t"
            " JOIN run r ON r.id = t.run WHERE t.trial = ? AND r.ended IS NULL)",
            (trial,),
        )


def _refer(tx: RunTransaction, name: str, trial: str, version: int, blobs: set[str]) -> None:
    """Records that the new latest version needs exactly these blobs."""
    sql = "SELECT hash FROM dataset_blob WHERE name = ? AND trial = ? AND last IS NULL"
    before = {hash for (hash,) in tx.db.query(sql, (name, trial))}
    tx.db.executemany(
        "UPDATE dataset_blob SET last = ? WHERE name = ? AND trial = ? AND hash = ?"
        " AND last IS NULL",
        [(version - 1, name, trial, hash) for hash in sorted(before - blobs)],
    )
    tx.db.executemany(
        "INSERT INTO dataset_blob VALUES (?, ?, ?, ?, NULL)",
        [(name, trial, hash, version) for hash in sorted(blobs - before)],
    )


def delete_versions(
    tx: RunTransaction, at: int, name: str, trial: str, versions: Collection[int]
) -> None:
    """Deletes versions, and releases the blobs that only they needed. The latest version can only
    be deleted together with all others."""
    tx.db.executemany(
        "DELETE FROM dataset_version WHERE name = ? AND trial = ? AND version = ?",
        [(name, trial, version) for version in versions],
    )
    _forget_partitions(tx, name, trial, versions)
    unused = tx.db.query(
        "SELECT hash, first FROM dataset_blob b WHERE name = ?1 AND trial = ?2 AND NOT EXISTS"
        " (SELECT 1 FROM dataset_version WHERE name = ?1 AND trial = ?2"
        " AND version BETWEEN b.first AND coalesce(b.last, 1 << 62)) ORDER BY hash, first",
        (name, trial),
    )
    for hash, first in unused:
        tx.db.execute(
            "DELETE FROM dataset_blob WHERE name = ? AND trial = ? AND hash = ? AND first = ?",
            (name, trial, hash, first),
        )
        tx.db.execute("INSERT OR REPLACE INTO dataset_released VALUES (?, ?)", (hash, at))
    tx.db.execute("DELETE FROM dataset_released WHERE at < ?", (at - KEEP_RELEASED_MS,))


def delete_all_versions(tx: RunTransaction, at: int, name: str, trial: str) -> int:
    """Returns their number."""
    sql = "SELECT version FROM dataset_version WHERE name = ? AND trial = ? ORDER BY version"
    versions = [version for (version,) in tx.db.query(sql, (name, trial))]
    delete_versions(tx, at, name, trial, versions)
    _end_partitions(tx, VersionKey(name, trial, max(versions, default=0)))
    tx.db.execute("DELETE FROM replaced_version WHERE name = ? AND line = ?", (name, trial))
    return len(versions)
