"""Lets tests copy a migrated ledger instead of migrating their own.

Most tests begin by creating a ledger, and raising it to the newest apply version. The scripts take
about 50 ms, and a copy of their result takes 3. A migration depends only on the content of the
ledger, so each distinct content is still migrated, but once per process.

Tests that replace the scripts keep migrating, and so do ledger files with a history. The fork
server loads this file by its path, so it can't import from `tests`.
"""

from contextlib import suppress
from functools import lru_cache
from types import SimpleNamespace

import apsw

from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion, encode_command
from grampus.ledger.ledger import Ledger
from grampus.ledger.migrations.scripts import migrate_schema, scripts
from grampus.storage.sqlite import Database
from grampus.storage.sqlite.migrations import schema_version

_RAISE = encode_command(RaiseVersion(0, 0))[:-2]
_CREATE = Ledger._create
_SCRIPTS = dict(scripts())
#: Bytes 18 and 19 of a SQLite file say whether it has a WAL, which a database in memory can't have.
_WITHOUT_WAL = b"\x01\x01"


@lru_cache(maxsize=64)
def _migrated(content, version):
    connection = apsw.Connection(":memory:")
    if content:
        connection.deserialize("main", content[:18] + _WITHOUT_WAL + content[20:])
    database = Database(connection, ":memory:")
    database.execute("PRAGMA foreign_keys = ON")
    if schema_version(database) == 0:
        _CREATE(SimpleNamespace(_db=database))
    with database.transaction():
        migrate_schema(database, version)
    return connection


@lru_cache(maxsize=64)
def _content_of(source):
    return source.serialize("main")


def _marks_of_changes(connection):
    numbers = [connection.pragma(name) for name in ("schema_version", "user_version")]
    return connection.total_changes(), *numbers


def _copy_migrated(ledger, version):
    """Returns False if the ledger has to run the scripts itself."""
    connection = ledger.database._connection
    if connection.in_transaction or not _SCRIPTS.items() <= scripts().items():
        return False
    # Reading and hashing the content takes as long as the copy, and an untouched one is known.
    source, marks = getattr(ledger, "_last_copy", (None, None))
    is_untouched = source is not None and marks == _marks_of_changes(connection)
    content = _content_of(source) if is_untouched else connection.serialize("main")
    source = _migrated(content, version)
    with connection.backup("main", source, "main") as backup:
        backup.step()
    if not connection.filename and version == versions.OLDEST_APPLIED:
        ledger._last_copy = source, _marks_of_changes(connection)
    return True


def create_from_copy(ledger):
    with suppress(apsw.Error):  # The scripts report a full or broken disk as the product does.
        if _copy_migrated(ledger, versions.OLDEST_APPLIED):
            return
    _CREATE(ledger)


def install():
    apply = Ledger.apply

    def apply_to_copy(ledger, index, term, commands):
        if commands and commands[0].startswith(_RAISE) and index == ledger.applied_index + 1 == 1:
            version = ledger._decoder.decode(commands[0]).to
            if ledger.apply_version < version <= min(ledger._newest, max(_SCRIPTS)):
                _copy_migrated(ledger, version)
        return apply(ledger, index, term, commands)

    Ledger._create, Ledger.apply = create_from_copy, apply_to_copy
