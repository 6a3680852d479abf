"""Reads the marks with which apply version 15 lets what was published before 0.8 stay open."""

from __future__ import annotations

from grampus.ledger.apply_versions import CONVERTED_VERSION
from grampus.ledger.migrations.stored_definitions import WAS_EXPOSED
from grampus.storage.sqlite import Database


def has_all_keys(db: Database, name: str, version: int) -> bool:
    """Returns True if 0.8 lets a version use every team's keys. Applying it then makes a new one.
    `inherit_scope` copies this column, which the raise clears."""
    sql = "SELECT has_all_keys FROM version_scope WHERE workflow = ? AND version = ?"
    return bool(db.value(sql, (name, version)))


def counts_as_exposed(db: Database, apply_version: int, name: str, version: int) -> bool:
    if apply_version >= CONVERTED_VERSION:
        return False
    sql = f"SELECT {WAS_EXPOSED} FROM workflow_version v WHERE name = ? AND version = ?"
    return bool(db.value(sql, (name, version)))
