"""Computes a checksum over all rows of a ledger, and compares the checksums of the servers.

The checksum depends on the rows only, not on the file, its pages or its indexes. Rows are read in
the order of their primary keys and encoded in batches, so that most of the time is spent in native
code.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection

import msgspec

from grampus.storage.sqlite import Database

#: Rows that are read and hashed at once; takes about a millisecond.
BATCH = 500
#: Number of audited entries whose reports are kept.
ROUNDS = 4
_ENCODER = msgspec.msgpack.Encoder()
#: The primary key of each table definition. The scripts create only a few hundred of those.
_primary_keys: dict[str, str] = {}


def checksum(db: Database, rest: Callable[[], None] = lambda: None) -> str:
    """Returns the checksum of the state that the connection sees. The connection should be in a
    transaction.

    `rest` is called between two batches, so that the caller can pause or cancel the computation."""
    digest = hashlib.sha256()
    for table, definition in db.query(
        "SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite~_%'"
        " ESCAPE '~' ORDER BY name"
    ):
        order = _primary_key(db, table, definition)
        digest.update(_ENCODER.encode(table))
        for rows in db.batches(f"SELECT * FROM {table} ORDER BY {order}", BATCH):
            digest.update(_rows(rows))
            rest()
    return digest.hexdigest()


def _primary_key(db: Database, table: str, definition: str) -> str:
    """Returns its columns. Asking SQLite for them takes longer than reading a small table."""
    if definition not in _primary_keys:
        keys = db.query("SELECT name FROM pragma_table_info(?) WHERE pk > 0 ORDER BY pk", (table,))
        _primary_keys[definition] = ", ".join(name for (name,) in keys)
    return _primary_keys[definition]


def _rows(rows: list[object]) -> memoryview:
    """Encodes rows one after the other, without the header of the list, so that the checksum does
    not depend on the size of the batches."""
    return memoryview(_ENCODER.encode(rows))[1 if len(rows) < 16 else 3 :]


class ChecksumVotes:
    """The checksums that the servers reported, for the newest ROUNDS entries. Reports from before a
    start of the process are missing."""

    def __init__(self) -> None:
        #: By entry, and by `ReportChecksum.server`.
        self._reported: dict[int, dict[int, str]] = {}

    def add(self, index: int, server: int, sum: str) -> None:
        """Records the checksum that `server` reported for entry `index`."""
        self._reported.setdefault(index, {})[server] = sum
        while len(self._reported) > ROUNDS:
            del self._reported[next(iter(self._reported))]

    def majority(self, index: int, voters: Collection[int]) -> str | None:
        """Returns the checksum that more than half of the voters have, or None while it is not
        known. A copy that was never compared doesn't count, because it only repeats its source."""
        reported = self._reported.get(index, {})
        sums = [reported[voter] for voter in voters if voter in reported]
        for sum in sums:
            if 2 * sums.count(sum) > len(voters):
                return sum
        return None

    def agreed(self, index: int, voters: Collection[int]) -> str | None:
        """Like `majority`, but copies count if all voters have reported, and nobody objects."""
        sums = self.sums(index)
        if sums.keys() >= set(voters) and len(set(sums.values())) == 1:
            return next(iter(sums.values()))
        return self.majority(index, voters)

    def sums(self, index: int) -> dict[int, str]:
        """Returns the reported checksums by Raft id of the server."""
        return {abs(server): sum for server, sum in dict(self._reported.get(index, {})).items()}

    def groups(self, index: int) -> list[list[int]]:
        """Returns the Raft ids, grouped by their checksums."""
        groups: dict[str, list[int]] = {}
        for server, sum in sorted(self.sums(index).items()):
            groups.setdefault(sum, []).append(server)
        return list(groups.values())

    def is_split(self, index: int, voters: Collection[int]) -> bool:
        """Returns True if all voters have reported and no checksum has a majority: then it is
        unknown which ledger is correct."""
        return self.sums(index).keys() >= set(voters) and self.agreed(index, voters) is None
