"""Records hits and misses, and stores the results that later attempts can reuse."""

from __future__ import annotations

import msgspec

from grampus.domain.cache.entries import MAX_ENTRIES, VARIES, CachedResult, CacheUse
from grampus.domain.cache.keys import key_of
from grampus.ledger.cache.queries import why_fresh
from grampus.ledger.runs.apply.rows import attempt_rows
from grampus.ledger.runs.apply.rows.blob_rows import add_blob_refs
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.storage.sqlite import Database

_SAME_KEY = "workflow = ?1 AND key = ?2 AND trial = ?3"
_INSERT = "INSERT OR REPLACE INTO cache_entry VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"


def record_cache_use(
    tx: RunTransaction, session: int, n: int, use: CacheUse, result: CachedResult | None
) -> None:
    """Call it just before a live attempt ends. `result` is set if it has computed one to keep."""
    run, index, started, token = attempt_rows.set_cache_use(
        tx.db, use.reason, use.source, session, n
    )
    workflow, version, trial = tx.db.one(
        "SELECT r.workflow, r.version, v.trial != 0 FROM run r JOIN workflow_version v"
        " ON v.name = r.workflow AND v.version = r.version WHERE r.id = ?",
        (run,),
    )
    key = workflow, key_of(use.key), trial
    label = tx.graph(workflow, version).label(index)
    user = run, label, token
    if use.source:
        tx.db.execute(
            "UPDATE cache_entry SET run = ?4, label = ?5, used = ?6"
            f" WHERE {_SAME_KEY} AND record = ?7 AND source = ?8",
            (*key, *user, use.record, use.source),
        )
        add_blob_refs(tx, run, "cache", [use.record])
        return
    if _varies(tx, key, run, label, use.record, result):
        tx.db.execute(f"DELETE FROM cache_entry WHERE {_SAME_KEY}", key)
        encoded = msgspec.msgpack.encode(use.key), msgspec.msgpack.encode(CachedResult())
        tx.db.execute(_INSERT, (*key, VARIES, run, started, token, *user, *encoded))
        return
    tx.db.execute(f"DELETE FROM cache_entry WHERE {_SAME_KEY} AND record = ?4", (*key, VARIES))
    if why_fresh(tx.db, run):
        # Somebody distrusts the earlier results, even if this attempt has none to replace them.
        tx.db.execute(f"DELETE FROM cache_entry WHERE {_SAME_KEY}", key)
    newer = f"SELECT 1 FROM cache_entry WHERE {_SAME_KEY} AND record = ?4 AND token > ?5"
    if result is None or tx.db.value(newer, (*key, use.record, token)):
        return
    encoded = msgspec.msgpack.encode(use.key), msgspec.msgpack.encode(result)
    tx.db.execute(_INSERT, (*key, use.record, run, started, token, *user, *encoded))
    add_blob_refs(tx, run, "cache", [use.record])
    tx.db.execute(
        f"DELETE FROM cache_entry WHERE {_SAME_KEY} AND record NOT IN"
        f" (SELECT record FROM cache_entry WHERE {_SAME_KEY} ORDER BY used DESC, record LIMIT ?4)",
        (*key, MAX_ENTRIES),
    )


def _varies(
    tx: RunTransaction,
    key: tuple[str, str, bool],
    run: str,
    label: str,
    record: str,
    result: CachedResult | None,
) -> bool:
    """Returns True if an equal call of the same run had another result. Reusing one of them would
    turn the samples of `simulate.map([100] * 3)` into three copies."""
    sql = f"SELECT record, label, result FROM cache_entry WHERE {_SAME_KEY} AND source = ?4"
    for other_record, other_label, encoded in list(tx.db.query(sql, (*key, run))):
        if other_record == VARIES:
            return True
        if result is not None and other_record == record and other_label != label:
            return msgspec.msgpack.decode(encoded, type=CachedResult).output != result.output
    return False


def delete_entries_of_task(db: Database, run: str, task: str) -> None:
    db.execute(
        "DELETE FROM cache_entry WHERE run = ?1 AND (label = ?2 OR label GLOB ?2 || '.*')",
        (run, task),
    )
