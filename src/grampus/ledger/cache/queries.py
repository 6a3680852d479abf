"""Finds the cached results for a key."""

from __future__ import annotations

import msgspec

from grampus.domain.cache.entries import FRESH, CachedResult, CacheEntry, KeyParts
from grampus.domain.values.hash_lists import pack_hashes
from grampus.storage.sqlite import Database

#: Such a run is no rerun if it repeats the whole workflow.
_REPAIRS_DATE = """
SELECT 1 FROM run_tick t CROSS JOIN backfill b ON b.id = t.backfill
WHERE t.run = ? AND (b.selected IN ('outdated', 'repair') OR b.cause != '')
"""


def why_fresh(db: Database, run: str) -> str:
    """Returns why a run must compute all its results, or "". Sub-runs follow their parents."""
    while row := db.one(
        "SELECT r.request, r.round, o.owner FROM run r LEFT JOIN origin o ON o.run = r.id"
        " WHERE r.id = ?",
        (run,),
    ):
        if db.one("SELECT 1 FROM rerun WHERE run = ?", (run,)):
            return "it is part of a rerun"
        if db.one(_REPAIRS_DATE, (run,)):
            return "an input of its date has run again"
        request, round, run = row
        if request.startswith(FRESH):
            return "the run was started with --fresh"
        if round > 1:
            return "the run was retried"
    return ""


def read_entries(
    db: Database, workflow: str, key: str, is_trial: bool, now: int
) -> list[CacheEntry]:
    """Returns the entries of a key, newest first. Only trials see those of trials."""
    rows = db.query(
        "SELECT record, source, made, result FROM cache_entry"
        " WHERE workflow = ? AND key = ? AND trial <= ? ORDER BY token DESC",
        (workflow, key, is_trial),
    )
    return [
        CacheEntry(record, source, now - made, msgspec.msgpack.decode(result, type=CachedResult))
        for record, source, made, result in rows
    ]


def is_kept(db: Database, result: CachedResult) -> bool:
    """Returns False if no run has the output any more. An entry alone doesn't keep its blob."""
    if result.output is None or result.output.blob is None:
        return True
    return bool(db.value("SELECT 1 FROM output WHERE blob = ? LIMIT 1", (result.output.blob,)))


def read_columns(db: Database, result: CachedResult) -> bytes:
    """Returns `CacheEntry.columns`."""
    if result.output is None or result.output.blob is None:
        return b""
    rows = db.query("SELECT hash FROM blob_ref WHERE owner = ?", (result.output.blob,))
    return pack_hashes(hash for (hash,) in rows)


def read_last_key(db: Database, workflow: str, label: str, is_trial: bool) -> KeyParts | None:
    """Returns the key of the entry that a task or element has used last."""
    parts = db.value(
        "SELECT parts FROM cache_entry WHERE workflow = ? AND label = ? AND trial <= ?"
        " ORDER BY used DESC LIMIT 1",
        (workflow, label, is_trial),
    )
    return None if parts is None else msgspec.msgpack.decode(parts, type=dict[str, str])
