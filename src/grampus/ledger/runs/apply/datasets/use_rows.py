"""Records who has used a dataset, and what its versions no longer need."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from grampus.storage.sqlite import Database, Value


def add_shortage(db: Database, name: str) -> None:
    db.execute("INSERT OR IGNORE INTO dataset_shortage VALUES (?)", (name,))


def end_shortage(db: Database, name: str) -> None:
    db.execute("DELETE FROM dataset_shortage WHERE name = ?", (name,))


def set_change(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "UPDATE dataset_use SET change = ? WHERE run = ? AND idx = ? AND name = ? AND session ="
        " ? AND n = ?",
        row,
    )


def add_put(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT OR REPLACE INTO dataset_use SELECT id, ?2, ?3, ?4, ?5, round, ?6, 1, 0, 0, ?7,"
        " NULL FROM run WHERE id = ?1",
        row,
    )


def trim_puts(db: Database, run: str, index: int, offset: int) -> None:
    db.execute(
        "DELETE FROM dataset_use WHERE run = ?1 AND idx = ?2 AND at < (SELECT at FROM"
        " dataset_use WHERE run = ?1 AND idx = ?2 ORDER BY at DESC LIMIT 1 OFFSET ?3)",
        (run, index, offset),
    )


def add_read(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT OR IGNORE INTO dataset_use SELECT id, ?2, ?3, ?4, ?5, round, ?6, 0, 0, 0, NULL,"
        " NULL FROM run WHERE id = ?1 AND (SELECT count(*) FROM dataset_use WHERE run = ?1 AND"
        " idx = ?2) < ?7",
        row,
    )


def release_blobs(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany("INSERT OR REPLACE INTO dataset_released VALUES (?, ?)", rows)


def stop_keeping(db: Database, name: str) -> None:
    db.execute("UPDATE dataset_version SET keep = 0 WHERE name = ? AND trial = ''", (name,))


def mark_undone(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany("UPDATE dataset_write SET is_undone = 1 WHERE name = ? AND version = ?", rows)
