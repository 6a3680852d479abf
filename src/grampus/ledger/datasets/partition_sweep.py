"""Releases what deleted versions and closed stages have left, a limited amount at a time."""

from __future__ import annotations

from grampus.domain.datasets.partition_states import ABSENT, EXPIRED
from grampus.ledger.datasets.commands import SweepPartitions
from grampus.ledger.runs.apply.datasets import sweep_rows
from grampus.ledger.runs.apply.datasets.stack_rows import release_unused
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_rows import VersionKey
from grampus.storage.sqlite import Database

#: How long staged changes wait for their next piece or their commit, in ms.
KEEP_STAGED_MS = 3_600_000
#: How many rows one command handles in each of its steps, and how many blobs it releases.
MAX_ROWS, MAX_BLOBS = 500, 2_000
_END = 2**62
_HAS_WORK = """
SELECT 1 FROM partition_sweep UNION ALL SELECT 1 FROM partition_unused
UNION ALL SELECT 1 FROM partition_stage WHERE key IS NULL AND at <= ? OR at < ? LIMIT 1
"""
_NEAREST_KEPT = """
SELECT {0}(kept) FROM (
    SELECT {0}(version) AS kept FROM partitioned_version
    WHERE name = ?1 AND line = ?2 AND version {1} ?3
    UNION ALL SELECT {0}(base) FROM partition_layer
    WHERE name = ?1 AND base_line = ?2 AND base {1} ?3
)
"""
_BETWEEN_KEPT = """
SELECT part, first, content FROM dataset_partition INDEXED BY dataset_partition_by_last
WHERE name = ?1 AND line = ?2 AND last >= ?3 AND last < ?5 AND first > ?4 AND content >= 0
ORDER BY last, part, first LIMIT ?6
"""
_OF_PARTITION = "WHERE name = ? AND line = ? AND part = ?"


def needs_sweep(db: Database, now: int) -> bool:
    """Stages that were closed after `now` can wait, so that steady writers don't keep it True."""
    return bool(db.one(_HAS_WORK, (now, now - KEEP_STAGED_MS)))


def sweep_partitions(tx: RunTransaction, command: SweepPartitions) -> None:
    db, room = tx.db, MAX_ROWS
    # A content's ID can be used again, so none is deleted while a closed stage still has it.
    if not _clear_stages(db, command.at):
        return
    for key in db.query("SELECT * FROM partition_sweep ORDER BY 1, 2, 3 LIMIT ?", (MAX_ROWS,)):
        room -= _expire_states(db, VersionKey(*key), room)
        if not room:
            break
        sweep_rows.end_sweep(db, *key)
    _release_contents(db, command.at)


def _clear_stages(db: Database, at: int) -> bool:
    """Returns True if no closed stage is left."""
    sweep_rows.close_stages(db, at - KEEP_STAGED_MS)
    rows = db.query(
        "SELECT stage, part, content FROM partition_stage CROSS JOIN partition_staged ON stage = id"
        " WHERE key IS NULL ORDER BY id, part LIMIT ?",
        (MAX_ROWS,),
    )
    sql = "DELETE FROM partition_staged WHERE stage = ? AND part = ?"
    db.executemany(sql, [(stage, part) for stage, part, _ in rows])
    release_unused(db, [content for _, _, content in rows])
    sweep_rows.delete_empty_stages(db)
    return len(rows) < MAX_ROWS


def _expire_states(db: Database, deleted: VersionKey, limit: int) -> int:
    """Returns the number of states that have expired."""
    before = db.value(_NEAREST_KEPT.format("max", "<="), deleted) or 0
    after = db.value(_NEAREST_KEPT.format("min", ">="), deleted) or _END
    rows = db.query(_BETWEEN_KEPT, (*deleted, before, after, limit))
    for part, first, _ in rows:
        sweep_rows.set_content(db, EXPIRED, deleted.name, deleted.trial, part, first)
        _shorten_history(db, deleted.name, deleted.trial, part)
    release_unused(db, [content for _, _, content in rows])
    return len(rows)


def _shorten_history(db: Database, name: str, line: str, part: str) -> None:
    """An expired state stays to tell a reader that what it should get is gone. That isn't needed
    if one just before it counts for the same readers, or if the partition has been dropped."""
    sql = "SELECT first, content, workflow, coalesce(date, 0) FROM dataset_partition"
    states = db.query(f"{sql} {_OF_PARTITION} ORDER BY first", (name, line, part))
    is_gone = not line and all(content <= ABSENT for _, content, _, _ in states)
    needless, earliest = [], dict[str, int]()
    for first, content, workflow, date in states:
        if content != EXPIRED and not is_gone:
            earliest.clear()
        elif is_gone or line or earliest.get(workflow, _END) <= date:
            needless.append((name, line, part, first))
        else:
            earliest[workflow] = date
    sweep_rows.delete_states(db, needless)


def _release_contents(db: Database, at: int) -> None:
    room = MAX_BLOBS
    for key in db.query("SELECT content FROM partition_unused ORDER BY 1 LIMIT ?", (MAX_ROWS,)):
        sweep_rows.release_content(db, at, *key)
        room -= db.changes()
        db.execute("DELETE FROM partition_blob WHERE content = ?", key)
        db.execute("DELETE FROM partition_content WHERE id = ?", key)
        sweep_rows.delete_unused(db, *key)
        if room <= 0:
            return
