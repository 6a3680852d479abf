"""Writes `meta`, which has the values that exist once in a ledger."""

from __future__ import annotations

from grampus.storage.sqlite import Database, Value


def set_value(db: Database, key: str, value: Value) -> None:
    db.execute("INSERT OR REPLACE INTO meta (key, value) VALUES (?, ?)", (key, value))


def set_default(db: Database, key: str, value: int) -> None:
    db.execute("INSERT OR IGNORE INTO meta (key, value) VALUES (?, ?)", (key, value))


def add_to(db: Database, key: str, change: int) -> int:
    found: int = db.value(
        "UPDATE meta SET value = value + ? WHERE key = ? RETURNING value", (change, key)
    )
    return found


def delete(db: Database, key: str) -> None:
    db.execute("DELETE FROM meta WHERE key = ?", (key,))
