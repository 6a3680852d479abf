"""Finds the workflows, datasets and models that stored files belong to."""

from __future__ import annotations

from grampus.domain.health.storage import Holder
from grampus.ledger.bucket.queries import find_objects
from grampus.ledger.runs.queries.queries import RunQueries

#: Each lacks its list of hashes.
_HOLDERS = (
    "SELECT o.blob, 'workflow', workflow FROM output o JOIN run r ON r.id = o.run WHERE o.blob",
    "SELECT o.hash, 'workflow', workflow FROM outcome o JOIN run r ON r.id = o.run WHERE o.hash",
    "SELECT b.hash, 'workflow', workflow FROM blob_ref b CROSS JOIN result_list l ON l.hash ="
    " b.owner CROSS JOIN run r ON r.id = l.run WHERE b.hash",
    "SELECT b.hash, 'workflow', workflow FROM blob_ref b CROSS JOIN run r ON r.id ="
    " substr(b.owner, 1, instr(b.owner, '/') - 1) WHERE b.hash",
    "SELECT hash, 'workflow', workflow FROM large_param WHERE hash",
    "SELECT hash, 'dataset', name FROM dataset_blob WHERE hash",
    "SELECT b.hash, 'dataset', c.name FROM partition_blob b CROSS JOIN partition_content c"
    " ON c.id = b.content WHERE b.hash",
    "SELECT hash, 'model', model FROM model_blob WHERE hash",
)


def read_holders(queries: RunQueries, hashes: list[str]) -> dict[str, Holder]:
    """Returns one holder for each blob that has any. Copies of what is in the bucket have none,
    because a server deletes those by itself."""
    marks = ", ".join(f"?{number + 1}" for number in range(len(hashes)))
    sql = " UNION ".join(f"{each} IN ({marks})" for each in _HOLDERS)
    in_bucket = find_objects(queries, hashes)
    rows = queries.database.query(sql, hashes)
    return {hash: (kind, name) for hash, kind, name in rows if hash not in in_bucket}
