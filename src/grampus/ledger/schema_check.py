"""Compares the schema of a ledger with the one that this program's scripts create.

The scripts of an apply version can change until it is released. A folder of an earlier build then
has the right version number and the wrong tables, and `apply` would fail in the middle of the log.
"""

from __future__ import annotations

import re
from functools import lru_cache

from grampus.ledger.migrations.scripts import migrations
from grampus.storage.sqlite import Database, migrate
from grampus.storage.sqlite.migrations import Migration, schema_version

_COMMENT = re.compile(r"--[^\n]*")


def schema_differences(database: Database) -> list[str]:
    """Returns the names of the tables and indexes that are missing, unknown or different."""
    version = schema_version(database)
    expected = expected_definitions(migrations(version), version)
    return sorted({name for name, _ in expected ^ _definitions(database)})


@lru_cache(maxsize=4)
def expected_definitions(
    scripts: tuple[Migration, ...], version: int
) -> frozenset[tuple[str, str]]:
    """Returns what the scripts create. That is slow, and a server opens its ledger repeatedly."""
    expected = Database.open(":memory:")
    try:
        with expected.transaction():
            migrate(expected, scripts, version)
        return frozenset(_definitions(expected))
    finally:
        expected.close()


def _definitions(database: Database) -> set[tuple[str, str]]:
    rows = database.query(
        "SELECT name, sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite~_%' ESCAPE '~'"
        " ORDER BY name"
    )
    return {(name, " ".join(_COMMENT.sub("", sql).split())) for name, sql in rows}
