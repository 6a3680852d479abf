"""Records which tasks have read their params from `context()`, which no definition shows."""

from __future__ import annotations

from grampus.ledger.apply_versions import READ_PARAMS_VERSION
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.storage.sqlite import Database


def note_reader(db: Database, run: str, index: int) -> None:
    db.execute("UPDATE task_run SET read_params = 1 WHERE run = ? AND idx = ?", (run, index))


def copy_reader(tx: RunTransaction, source: tuple[str, int], run: str, index: int) -> None:
    """A task that takes a result from another run depends on what that has read."""
    sql = "SELECT read_params FROM task_run WHERE run = ? AND idx = ?"
    if tx.version >= READ_PARAMS_VERSION and tx.db.value(sql, source):
        note_reader(tx.db, run, index)


def find_readers(db: Database, run: str) -> frozenset[int]:
    if db.value("SELECT value FROM meta WHERE key = 'apply_version'") < READ_PARAMS_VERSION:
        return frozenset()
    rows = db.query("SELECT idx FROM task_run WHERE run = ? AND read_params", (run,))
    return frozenset(index for (index,) in rows)
