"""Reads which teams there are, and whether they are isolated."""

from __future__ import annotations

from grampus.domain.access.roles import BUILT_IN
from grampus.domain.definition.workflow_pattern import best_pattern
from grampus.storage.sqlite import Database


def has_users(db: Database) -> bool:
    """Returns True once a user was added or a group has got a role."""
    return db.one("SELECT 1 FROM meta WHERE key = 'has_users'") is not None


def awaits_team(db: Database, name: str, version: int) -> bool:
    """Returns True if a version has no team, but would get one if it were applied now. Applying it
    then makes a new version, so that its unfinished runs keep their folders."""
    if name.startswith(BUILT_IN) or isolated_after(db) is None:
        return False
    sql = "SELECT 1 FROM version_scope WHERE workflow = ? AND version = ? AND NOT is_trusted"
    return not db.one(sql, (name, version)) and bool(find_team(db, name))


def find_team(db: Database, name: str) -> str | None:
    """Returns the longest pattern of any author that matches the name."""
    patterns = [name, *(f"{name[:end]}*" for end in range(len(name) + 1))]
    sql = (
        "SELECT DISTINCT pattern FROM access WHERE role = 'author'"
        f" AND pattern IN ({', '.join('?' * len(patterns))})"
    )
    return best_pattern([pattern for (pattern,) in db.query(sql, patterns)], name)


def isolated_after(db: Database) -> int | None:
    """Returns the `seq` of the last run before isolation, or None while that is off."""
    after: int | None = db.value("SELECT value FROM meta WHERE key = 'isolated_after'")
    return after


def author_patterns(db: Database) -> list[str]:
    rows = db.query("SELECT DISTINCT pattern FROM access WHERE role = 'author' ORDER BY pattern")
    return [pattern for (pattern,) in rows]
