"""Finds the blobs that the ledger references."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.run import EXPIRED_FILES
from grampus.storage.sqlite import Database

#: Tables with a column `hash` that refers to blobs, and the apply versions that introduced them.
BLOB_TABLES = {
    "note_version": 3,
    "run_note": 3,
    "model_blob": 4,
    "outcome": 8,
    "blob_ref": 9,
    "dataset_blob": 11,
    "partition_blob": 13,
    "large_param": 13,
}


def read_referenced_blobs(db: Database, tables: Sequence[str], hashes: list[str]) -> list[str]:
    """Returns those of `hashes` that are still needed. `tables` are those of `BLOB_TABLES` that the
    ledger has."""
    marks = ", ".join("?" * len(hashes))
    more = "".join(f" UNION SELECT hash FROM {t} WHERE hash IN ({marks})" for t in tables)
    rows = db.query(
        f"SELECT blob FROM output WHERE blob IN ({marks})"
        " UNION SELECT v.bundle FROM workflow_version v JOIN workflow w ON w.name = v.name"
        f" WHERE v.bundle IN ({marks}) AND (w.deleted = 0 OR EXISTS"
        " (SELECT 1 FROM run r WHERE r.workflow = v.name AND r.version = v.version))"
        f"{more}",
        hashes * (2 + len(tables)),
    )
    return [row[0] for row in rows]


def read_named_blobs(db: Database, tables: Sequence[str], after: str, limit: int) -> list[str]:
    """Returns all blobs that are still needed, in order, beginning after the hash `after`."""
    more = "".join(
        f" UNION SELECT hash FROM {t} WHERE hash > ?1 AND hash != '{EXPIRED_FILES}'" for t in tables
    )
    rows = db.query(
        "SELECT blob FROM output WHERE blob > ?1"
        " UNION SELECT v.bundle FROM workflow_version v JOIN workflow w ON w.name = v.name"
        " WHERE v.bundle > ?1 AND (w.deleted = 0 OR EXISTS"
        " (SELECT 1 FROM run r WHERE r.workflow = v.name AND r.version = v.version))"
        f"{more} ORDER BY 1 LIMIT ?2",
        (after, limit),
    )
    return [row[0] for row in rows]
