"""Reads and runs the schema scripts.

The scripts of an apply version are the files in the folder with its number, and they run in the
order of their names. A version that changes no table has no folder. Released scripts never change,
not even their comments, because SQLite stores them and servers compare what is stored.
"""

from __future__ import annotations

from functools import cache
from pathlib import Path

from grampus.ledger.apply_versions import CONVERTED_VERSION
from grampus.ledger.migrations.stored_definitions import convert_stored_definitions
from grampus.storage.sqlite import Database, Migration, migrate
from grampus.storage.sqlite.migrations import schema_version


@cache
def scripts() -> dict[int, str]:
    """Returns the SQL of each apply version that has any."""
    return {
        int(folder.name): "\n".join(
            file.read_text("utf-8") for file in sorted(folder.glob("*.sql"))
        )
        for folder in Path(__file__).parent.glob("[0-9]*")
    }


def migrations(to: int) -> tuple[Migration, ...]:
    """Returns the steps from an empty database to the schema of apply version `to`."""
    return tuple(Migration(number, scripts().get(number, "")) for number in range(1, to + 1))


def migrate_schema(database: Database, to: int) -> None:
    """Runs the missing scripts up to apply version `to`. Call it within a transaction."""
    if schema_version(database) < CONVERTED_VERSION <= to:
        migrate(database, migrations(to), CONVERTED_VERSION - 1)
        convert_stored_definitions(database)
    migrate(database, migrations(to), to)
