"""Deletes what a worker got when it joined."""

from __future__ import annotations

from grampus.storage.sqlite import Database


def delete_ephemeral(db: Database, name: str) -> None:
    db.execute("DELETE FROM ephemeral_worker WHERE name = ?", (name,))


def delete_key(db: Database, name: str) -> None:
    db.execute("DELETE FROM worker_key WHERE name = ?", (name,))
