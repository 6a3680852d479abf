"""Records the blobs that a run needs besides its outputs.

The servers repair and back up a blob for as long as it has a reference, and delete it afterwards.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.storage.sqlite import Database, Value

#: The time of a release that a trigger has listed, until `date_released`.
UNDATED = 2**63 - 1


def add_blob_refs(tx: RunTransaction, run: str, name: str, hashes: Iterable[str]) -> None:
    """Keeps blobs until the run is deleted. `name` says what needs them within the run."""
    rows = [(hash, f"{run}/{name}") for hash in hashes]
    tx.db.executemany("INSERT OR IGNORE INTO blob_ref (hash, owner) VALUES (?, ?)", rows)


def drop_blob_refs_of_run(tx: RunTransaction, run: str) -> None:
    # "0" is the character after the slash.
    tx.db.execute("DELETE FROM blob_ref WHERE owner >= ? AND owner < ?", (f"{run}/", f"{run}0"))


def release(tx: RunTransaction, at: int, hash: str) -> None:
    """Lets the servers remove a blob soon, unless something refers to it by then."""
    tx.db.execute("INSERT OR REPLACE INTO note_released (hash, at) VALUES (?, ?)", (hash, at))


def add_refs(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany("INSERT OR IGNORE INTO blob_ref (hash, owner) VALUES (?, ?)", rows)


def drop_ref(db: Database, owner: str, hash: str) -> None:
    db.execute("DELETE FROM blob_ref WHERE owner = ? AND hash = ?", (owner, hash))


def drop_refs(db: Database, owner: str) -> None:
    db.execute("DELETE FROM blob_ref WHERE owner = ?", (owner,))


def drop_refs_from_to(db: Database, low: str, high: str) -> None:
    db.execute("DELETE FROM blob_ref WHERE owner BETWEEN ? AND ?", (low, high))


def drop_refs_between(db: Database, low: str, high: str) -> None:
    db.execute("DELETE FROM blob_ref WHERE owner > ? AND owner < ?", (low, high))


def date_released(db: Database, at: int, limit: int) -> None:
    db.execute(
        "UPDATE note_released SET at = ? WHERE hash IN (SELECT hash FROM note_released"
        " WHERE at = ? ORDER BY hash LIMIT ?)",
        (at, UNDATED, limit),
    )


def delete_released(db: Database, before: int, limit: int) -> None:
    db.execute(
        "DELETE FROM note_released WHERE hash IN (SELECT hash FROM note_released WHERE at < ?"
        " ORDER BY at, hash LIMIT ?)",
        (before, limit),
    )
