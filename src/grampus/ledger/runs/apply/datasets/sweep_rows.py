"""Opens and closes the stages of partitions, and deletes what a sweep has found."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from grampus.storage.sqlite import Database, Value


def open_stage(db: Database, name: str, key: str, at: int) -> int:
    found: int = db.value(
        "INSERT INTO partition_stage (name, key, at) VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET"
        " at = excluded.at RETURNING id",
        (name, key, at),
    )
    return found


def set_size(db: Database, depth: int, count: int, stage: int) -> None:
    db.execute(
        "UPDATE partition_stage SET depth = ?, count = ? WHERE id = ?", (depth, count, stage)
    )


def release_staged(db: Database, stage: int, part: str) -> None:
    db.execute(
        "INSERT OR IGNORE INTO partition_unused SELECT content FROM partition_staged WHERE stage"
        " = ? AND part = ? AND content > 0",
        (stage, part),
    )


def close_stages(db: Database, before: int) -> None:
    db.execute("UPDATE partition_stage SET key = NULL WHERE at < ?", (before,))


def delete_empty_stages(db: Database) -> None:
    db.execute(
        "DELETE FROM partition_stage WHERE key IS NULL AND NOT EXISTS (SELECT 1 FROM"
        " partition_staged WHERE stage = id)"
    )


def end_sweep(db: Database, name: str, line: str, version: int) -> None:
    db.execute(
        "DELETE FROM partition_sweep WHERE name = ? AND line = ? AND version = ?",
        (name, line, version),
    )


def set_content(db: Database, content: int, name: str, line: str, part: str, first: int) -> None:
    db.execute(
        "UPDATE dataset_partition SET content = ? WHERE name = ? AND line = ? AND part = ? AND"
        " first = ?",
        (content, name, line, part, first),
    )


def delete_states(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany(
        "DELETE FROM dataset_partition WHERE name = ? AND line = ? AND part = ? AND first = ?", rows
    )


def release_content(db: Database, at: int, content: int) -> None:
    db.execute(
        "INSERT OR REPLACE INTO dataset_released SELECT hash, ? FROM partition_blob WHERE"
        " content = ?",
        (at, content),
    )


def delete_unused(db: Database, content: int) -> None:
    db.execute("DELETE FROM partition_unused WHERE content = ?", (content,))
