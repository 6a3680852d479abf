"""Finds the blobs that the ledger references."""

from __future__ import annotations

from grampus.domain.run import EXPIRED_FILES
from grampus.storage.sqlite import Database

#: Tables with a column `hash` that refers to blobs.
_TABLES = (
    "note_version", "run_note", "model_blob", "outcome", "blob_ref", "dataset_blob",
    "partition_blob", "large_param",
)  # fmt: skip
#: For each table that refers to blobs: a query for what they belong to, without its list of hashes.
_OWNERS = {
    "output": "SELECT 'run ' || run FROM output WHERE blob",
    "workflow_version": "SELECT 'code of ' || name FROM workflow_version WHERE bundle",
    "note_version": "SELECT 'notebook ' || n.path FROM note_version v"
    " JOIN note n ON n.id = v.note WHERE v.hash",
    "run_note": "SELECT 'run ' || run FROM run_note WHERE hash",
    "model_blob": "SELECT 'model ' || model FROM model_blob WHERE hash",
    "outcome": "SELECT 'run ' || run FROM outcome WHERE hash",
    "blob_ref": "SELECT 'results or artifacts' FROM blob_ref WHERE hash",
    "dataset_blob": "SELECT 'dataset ' || name FROM dataset_blob WHERE hash",
    "partition_blob": "SELECT 'dataset ' || c.name FROM partition_blob b"
    " JOIN partition_content c ON c.id = b.content WHERE b.hash",
    "large_param": "SELECT 'run ' || run FROM large_param WHERE hash",
}


def read_blob_owners(db: Database, hashes: list[str]) -> list[str]:
    """Returns what the blobs belong to, in words such as `dataset sales`."""
    marks = ", ".join(f"?{number + 1}" for number in range(len(hashes)))
    queries = [f"{owners} IN ({marks})" for owners in _OWNERS.values()]
    return [row[0] for row in db.query(" UNION ".join(queries), hashes)]


def read_referenced_blobs(db: Database, hashes: list[str]) -> list[str]:
    """Returns those of `hashes` that are still needed."""
    marks = ", ".join("?" * len(hashes))
    more = "".join(f" UNION SELECT hash FROM {t} WHERE hash IN ({marks})" for t in _TABLES)
    rows = db.query(
        f"SELECT blob FROM output WHERE blob IN ({marks})"
        " UNION SELECT v.bundle FROM workflow_version v JOIN workflow w ON w.name = v.name"
        f" WHERE v.bundle IN ({marks}) AND (w.deleted = 0 OR EXISTS"
        " (SELECT 1 FROM run r WHERE r.workflow = v.name AND r.version = v.version))"
        f"{more}",
        hashes * (2 + len(_TABLES)),
    )
    return [row[0] for row in rows]


def read_named_blobs(db: Database, after: str, limit: int) -> list[str]:
    """Returns all blobs that are still needed, in order, beginning after the hash `after`."""
    more = "".join(
        f" UNION SELECT hash FROM {t} WHERE hash > ?1 AND hash != '{EXPIRED_FILES}'"
        for t in _TABLES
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
