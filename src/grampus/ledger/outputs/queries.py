"""Finds the results whose blobs can be released."""

from __future__ import annotations

from grampus.ledger.apply_versions import RELEASING_VERSION
from grampus.ledger.notes.history import KEEP_RELEASED_MS
from grampus.ledger.outputs.commands import ReleaseListed, ReleaseOutputs
from grampus.ledger.runs.apply.rows.blob_rows import UNDATED
from grampus.ledger.runs.queries.queries import RunQueries

#: The lists that are no output, and aren't about to become one, and archives that no attempt has.
UNUSED_LISTS = (
    "SELECT hash FROM result_list l WHERE NOT EXISTS (SELECT 1 FROM output WHERE blob = l.hash)"
    " AND NOT EXISTS (SELECT 1 FROM outcome WHERE hash = l.hash)"
    " AND NOT EXISTS (SELECT 1 FROM result_list s JOIN work w ON w.run = s.run AND w.idx = s.task"
    " WHERE s.hash = l.hash)"
)


def next_release(queries: RunQueries, now: int) -> ReleaseOutputs | ReleaseListed | None:
    """Returns the next command that frees space, or None if nothing is due."""
    if queries.database.one("SELECT 1 FROM output_expiry WHERE due <= ? LIMIT 1", (now,)):
        return ReleaseOutputs(now)
    unused = queries.database.value(f"{UNUSED_LISTS} LIMIT 1")
    if unused is not None:
        return ReleaseListed(now, unused)
    sql = "SELECT 1 FROM note_released WHERE at = ? OR at < ? LIMIT 1"
    is_due = queries.database.one(sql, (UNDATED, now - KEEP_RELEASED_MS))
    return ReleaseOutputs(now) if is_due and queries.has_version(RELEASING_VERSION) else None
