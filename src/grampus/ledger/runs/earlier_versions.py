"""Knows which versions of workflows were published before the upgrade.

They keep what the new defaults would stop, until they are published again. A stored version never
changes, so the table `earlier_version` says this instead of the definition.
"""

from __future__ import annotations

from grampus.storage.sqlite import Database


def is_earlier_version(db: Database, workflow: str, version: int) -> bool:
    sql = "SELECT 1 FROM earlier_version WHERE name = ? AND version >= ?"
    return db.one(sql, (workflow, version)) is not None


def is_guarded(db: Database, workflow: str, version: int) -> bool:
    """Returns True if its tasks fail where they would get wrong data, instead of warning."""
    return not is_earlier_version(db, workflow, version)


def is_run_guarded(db: Database, run: str) -> bool:
    return is_guarded(db, *db.one("SELECT workflow, version FROM run WHERE id = ?", (run,)))
