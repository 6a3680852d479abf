"""Records hits and misses, and stores the results that later attempts can reuse."""

from __future__ import annotations

import msgspec

from grampus.domain.cache.entries import MAX_ENTRIES, CachedResult, CacheUse
from grampus.domain.cache.keys import key_of
from grampus.ledger.cache.queries import why_fresh
from grampus.ledger.runs.apply.rows.blob_rows import add_blob_refs
from grampus.ledger.runs.apply.transaction import RunTransaction

_SAME_KEY = "workflow = ?1 AND key = ?2 AND trial = ?3"


def record_cache_use(
    tx: RunTransaction, session: int, n: int, use: CacheUse, result: CachedResult | None
) -> None:
    """Call it just before a live attempt ends. `result` is set if it has computed one to keep."""
    run, index, started, token = tx.db.one(
        "UPDATE attempt SET cache = ?, cached_from = ? WHERE session = ? AND n = ?"
        " RETURNING run, task, started, token",
        (use.reason, use.source, session, n),
    )
    workflow, version, trial = tx.db.one(
        "SELECT r.workflow, r.version, v.trial != 0 FROM run r JOIN workflow_version v"
        " ON v.name = r.workflow AND v.version = r.version WHERE r.id = ?",
        (run,),
    )
    key = workflow, key_of(use.key), trial
    user = run, tx.graph(workflow, version).label(index), token
    if use.source:
        tx.db.execute(
            "UPDATE cache_entry SET run = ?4, label = ?5, used = ?6"
            f" WHERE {_SAME_KEY} AND record = ?7 AND source = ?8",
            (*key, *user, use.record, use.source),
        )
        add_blob_refs(tx, run, "cache", [use.record])
        return
    if why_fresh(tx.db, run):
        # Somebody distrusts the earlier results, even if this attempt has none to replace them.
        tx.db.execute(f"DELETE FROM cache_entry WHERE {_SAME_KEY}", key)
    newer = f"SELECT 1 FROM cache_entry WHERE {_SAME_KEY} AND record = ?4 AND token > ?5"
    if result is None or tx.db.value(newer, (*key, use.record, token)):
        return
    encoded = msgspec.msgpack.encode(use.key), msgspec.msgpack.encode(result)
    tx.db.execute(
        "INSERT OR REPLACE INTO cache_entry VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (*key, use.record, run, started, token, *user, *encoded),
    )
    add_blob_refs(tx, run, "cache", [use.record])
    tx.db.execute(
        f"DELETE FROM cache_entry WHERE {_SAME_KEY} AND record NOT IN"
        f" (SELECT record FROM cache_entry WHERE {_SAME_KEY} ORDER BY used DESC, record LIMIT ?4)",
        (*key, MAX_ENTRIES),
    )
