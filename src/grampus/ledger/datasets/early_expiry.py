"""Gives up what is only kept for going back, so that it never takes the room for new data."""

from __future__ import annotations

from grampus.domain.datasets.records import is_records
from grampus.ledger.datasets.commands import ExpireEarly, SweepPartitions
from grampus.ledger.datasets.expiry import read_expired
from grampus.ledger.datasets.history import read_undo_points
from grampus.ledger.datasets.partition_sweep import sweep_partitions
from grampus.ledger.runs.apply.datasets import use_rows
from grampus.ledger.runs.apply.datasets.publishing import drop_failed_drafts
from grampus.ledger.runs.apply.datasets.versions import delete_versions
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.drafts import IDLE_DRAFTS
from grampus.ledger.runs.dataset_flow.ordering import FindGraph
from grampus.ledger.runs.dataset_rows import VersionKey
from grampus.ledger.runs.partition_rows import read_shape
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

_IS_ON_DISK = "NOT EXISTS (SELECT 1 FROM bucket_object WHERE hash = b.hash)"
_HAS_OLD_BLOB = f"""
SELECT 1 FROM dataset_blob b WHERE name = ? AND trial = '' AND ? BETWEEN first AND last
AND {_IS_ON_DISK} LIMIT 1
"""
_HAS_FAILED_DRAFT = f"""
SELECT 1 FROM {IDLE_DRAFTS}
CROSS JOIN dataset_blob b ON b.name = d.name AND b.trial = d.line
WHERE d.name = ? AND {_IS_ON_DISK} LIMIT 1
"""
_PARTITION_ON_DISK = f"""EXISTS (
    SELECT 1 FROM partition_blob b WHERE b.content = p.content AND {_IS_ON_DISK}
)"""
_HAS_OLD_PARTITION = f"""
SELECT 1 FROM dataset_partition p INDEXED BY dataset_partition_by_last WHERE name = ?1 AND line = ''
AND last >= ?2 AND first <= ?2 AND content >= 0 AND {_PARTITION_ON_DISK} LIMIT 1
"""
_HAS_FAILED_PARTITION = f"""
SELECT 1 FROM {IDLE_DRAFTS} CROSS JOIN dataset_partition p ON p.name = d.name AND p.line = d.line
WHERE d.name = ? AND {_PARTITION_ON_DISK} LIMIT 1
"""


def _has_old_blob(db: Database, name: str, version: int) -> bool:
    is_partitioned = read_shape(db, VersionKey(name, "", version)) is not None
    return bool(db.one(_HAS_OLD_PARTITION if is_partitioned else _HAS_OLD_BLOB, (name, version)))


def _has_failed_draft(db: Database, name: str) -> bool:
    queries = (_HAS_FAILED_DRAFT, _HAS_FAILED_PARTITION)
    return any(db.one(sql, (name,)) for sql in queries)


def _find_spare(db: Database, find_graph: FindGraph, name: str, now: int) -> list[int]:
    """A version stays if deleting it would free nothing on the servers' disks."""
    expired = read_expired(db, find_graph, name, "", now, early=True)
    points = read_undo_points(db, name).intersection(expired) if expired else set()
    return [version for version in sorted(points) if _has_old_blob(db, name, version)]


def next_early_expiries(queries: RunQueries, now: int) -> list[ExpireEarly]:
    db = queries.database
    return [
        ExpireEarly(now, name)
        for (name,) in db.query("SELECT DISTINCT name FROM dataset ORDER BY name")
        if not is_records(name)
        if _has_failed_draft(db, name) or _find_spare(db, queries.graph, name, now)
    ]


def has_expired_early(queries: RunQueries, name: str) -> bool:
    """Returns True until a writer or an upload has been told."""
    db, sql = queries.database, "SELECT 1 FROM dataset_shortage WHERE name = ?"
    return db.one(sql, (name,)) is not None


def expire_early(tx: RunTransaction, command: ExpireEarly) -> None:
    db, at, name = tx.db, command.at, command.name
    spare = _find_spare(db, tx.find_graph, name, at)
    if spare or _has_failed_draft(db, name):
        delete_versions(tx, at, name, "", spare)
        drop_failed_drafts(tx, at, name)
        use_rows.add_shortage(db, name)
    sweep_partitions(tx, SweepPartitions(command.at))
