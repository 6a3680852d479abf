"""Keeps the new format of datasets and the workers of earlier releases apart."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from grampus.domain.datasets.formats import (
    FIRST_FORMAT_MARK,
    NEW_FORMAT_HASH,
)
from grampus.domain.datasets.records import is_records
from grampus.storage.sqlite import Database

_COMPRESSION, _PARTITIONS = 12, 13


def has_new_format(db: Database, names: Iterable[str]) -> bool:
    """Looks at all versions, because a task only gets its own when it starts."""
    sql = (
        "SELECT 1 FROM dataset_version WHERE name = ?1 AND substr(data, 1, 1) != ?2"
        " UNION ALL SELECT 1 FROM dataset_blob WHERE +name = ?1 AND hash = ?3 LIMIT 1"
    )
    marks = FIRST_FORMAT_MARK, NEW_FORMAT_HASH
    return any(db.one(sql, (name, *marks)) for name in names if not is_records(name))


def needed_by_datasets(db: Database, names: Collection[str]) -> int:
    """Returns the apply version that a worker has to know for these datasets, or 0."""
    sql = "SELECT 1 FROM partitioned_version WHERE name = ? LIMIT 1"
    if any(db.one(sql, (name,)) for name in names):
        return _PARTITIONS
    return _COMPRESSION if has_new_format(db, names) else 0
