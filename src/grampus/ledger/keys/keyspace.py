"""Changes the key space within one log entry: the rows, the history, and the counters that limit
their size.

All changes of one command have one revision: call `begin`, then `put` and `delete`, then `commit`.
`store` writes the history of the whole entry at its end. It also deletes the oldest revisions when
the history exceeds its limits (`limits`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from grampus.ledger.batch import Batch
from grampus.ledger.keys.limits import (
    HISTORY_SLACK_BYTES,
    HISTORY_SLACK_ROWS,
    MAX_HISTORY_BYTES,
    MAX_HISTORY_ROWS,
    MAX_KEYS_PER_COMMAND,
    MAX_KEYSPACE_BYTES,
    size_of,
)
from grampus.ledger.keys.values import KeyChange, KeysChanged, KeyValue
from grampus.storage.sqlite import Database

_GET = "SELECT value, created, modified, version, session FROM kv WHERE key = ?"
_LOOK = "SELECT created, version, length(value), session, account FROM kv WHERE key = ?"
_INSERT = (
    "INSERT INTO kv (key, value, created, modified, version, session) VALUES (?, ?, ?, ?, 1, ?)"
)
_INSERT_FOR = (
    "INSERT INTO kv (key, value, created, modified, version, session, account)"
    " VALUES (?, ?, ?, ?, 1, ?, ?)"
)
_UPDATE = "UPDATE kv SET value = ?, modified = ?, version = ?, session = ? WHERE key = ?"
_CHARGE = (
    "INSERT INTO key_share (account, bytes) VALUES (?, ?)"
    " ON CONFLICT DO UPDATE SET bytes = bytes + excluded.bytes"
)
_OWNED = "UPDATE cluster_session SET keys = keys + ? WHERE id = ?"
_RECORD = (
    "INSERT INTO kv_history (revision, place, at, key, value, created, version, session)"
    " VALUES (?, ?, ?, ?, ?, ?, ?, ?)"
)
_OLDEST = (
    "SELECT revision, at, length(key) + ifnull(length(value), 0) FROM kv_history"
    " ORDER BY revision, place LIMIT ?"
)
#: How many rows of the history one cleanup deletes, in addition to twice as many as the entry adds.
HISTORY_ROWS_PER_CLEANUP = 2_000


class Guard(Protocol):
    """Is told about changes to keys that belong to a session; see `lock_keys`."""

    def keeps_owner(self, key: bytes, owner: int, created: int) -> bool:
        """Returns True if a key that is being overwritten has to stay with its session."""
        ...

    def on_deleted(self, key: bytes, owner: int, created: int) -> None: ...


class Keyspace:
    """The key space within one log entry. It reads its counters at the first change."""

    def __init__(self, batch: Batch) -> None:
        self.batch = batch
        self.db = batch.db
        #: The bytes by which this entry has changed each account.
        self._charges: dict[str, int] = {}
        self._loaded = False
        self._bytes = self._rows = self._row_bytes = self._compacted = 0
        self._history: list[tuple[object, ...]] = []
        #: Ranges of keys that `delete_range` skips, in order; see `endpoint_keys`.
        self.guarded: tuple[tuple[bytes, bytes], ...] = ()
        self.guard: Guard | None = None
        #: The user on whose behalf the current command is applied, or "".
        self.user = ""
        #: Whose share that command uses.
        self.account = ""
        #: Changes and revision of the current command.
        self._changes: list[KeyChange] = []
        self._revision = 0

    @property
    def size(self) -> int:
        """The bytes that all keys count for."""
        self._load()
        return self._bytes

    def room(self, size: int) -> bool:
        """Returns True if `size` bytes of keys and values can be added."""
        return self.size + size <= MAX_KEYSPACE_BYTES

    def size_of(self, account: str) -> int:
        """Returns the bytes that the keys of an account count for."""
        self._store_charges()
        if not account:
            return self.size - (self.db.value("SELECT sum(bytes) FROM key_share") or 0)
        return self.db.value("SELECT bytes FROM key_share WHERE account = ?", (account,)) or 0

    def get(self, key: bytes) -> KeyValue | None:
        """Returns a key with its value, or None."""
        row = self.db.one(_GET, (key,))
        return None if row is None else KeyValue(key, *row)

    def numbers(self, key: bytes) -> tuple[int, int, int, int]:
        """Returns (created, modified, version, session); zeros for a key that does not exist."""
        row = self.db.one(
            "SELECT created, modified, version, session FROM kv WHERE key = ?", (key,)
        )
        return (0, 0, 0, 0) if row is None else row

    def keys(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, int]]:
        """Returns the keys of a range in order, each with the size of its value in bytes."""
        return self.db.query(
            "SELECT key, length(value) FROM kv WHERE key >= ? AND key < ? ORDER BY key LIMIT ?",
            (start, end, limit),
        )

    def deletable(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, int]]:
        """Returns the same as `keys`, without guarded keys."""
        found: list[tuple[bytes, int]] = []
        for low, high in self.guarded:
            if low < end and start < high:
                found += self.keys(start, low, limit - len(found))
                start = high
        return found + self.keys(start, end, limit - len(found))

    def begin(self) -> None:
        """Begins the changes of one command."""
        self._load()
        self._changes = []
        self._revision = self.batch.revision + 1

    def put(self, key: bytes, value: bytes, session: int, account: str = "") -> None:
        """Creates or replaces the key. From now on it belongs to `session`, or to none (0), and
        counts for `account`."""
        row = self.db.one(_LOOK, (key,))
        if row is None:
            created, version, owner = self._revision, 1, 0
            if account:
                self.db.execute(_INSERT_FOR, (key, value, created, created, session, account))
            else:
                self.db.execute(_INSERT, (key, value, created, created, session))
        else:
            created, version, size, owner, payer = row
            version += 1
            if owner and self.guard and self.guard.keeps_owner(key, owner, created):
                session = owner
            self.db.execute(_UPDATE, (value, self._revision, version, session, key))
            if account != payer:
                self.db.execute("UPDATE kv SET account = ? WHERE key = ?", (account, key))
            self._charge(payer, -size_of(key, size))
        self._charge(account, size_of(key, len(value)))
        if owner != session:
            self._own(owner, -1)
            self._own(session, 1)
        self._changes.append(KeyChange(key, value, created, version, session))

    def put_backdated(self, key: bytes, session: int, created: int) -> None:
        """Creates an empty key with an earlier create revision, in place of any that exists."""
        self._remove(key)
        self.db.execute(_INSERT, (key, b"", created, self._revision, session))
        self._charge("", size_of(key, 0))
        self._own(session, 1)
        self._changes.append(KeyChange(key, b"", created, 1, session))

    def delete(self, key: bytes) -> bool:
        """Deletes a key. Returns False if it does not exist."""
        removed = self._remove(key)
        if removed is None:
            return False
        owner, created = removed
        if owner and self.guard:
            self.guard.on_deleted(key, owner, created)
        return True

    def _remove(self, key: bytes) -> tuple[int, int] | None:
        """Returns the session and the create revision that the key had, if it existed."""
        row = self.db.one(_LOOK, (key,))
        if row is None:
            return None
        self.db.execute("DELETE FROM kv WHERE key = ?", (key,))
        self._charge(row[4], -size_of(key, row[2]))
        self._own(row[3], -1)
        self._changes.append(KeyChange(key, None))
        return row[3], row[0]

    def delete_range(self, start: bytes, end: bytes) -> int:
        """Deletes at most MAX_KEYS_PER_COMMAND keys of a range. Returns the number of deleted
        keys."""
        return sum(self.delete(key) for key, _ in self.deletable(start, end, MAX_KEYS_PER_COMMAND))

    def _charge(self, account: str, size: int) -> None:
        self._bytes += size
        if account:
            self._charges[account] = self._charges.get(account, 0) + size

    def _store_charges(self) -> None:
        for account, size in self._charges.items():
            if size:
                self.db.execute(_CHARGE, (account, size))
            if size < 0:
                self.db.execute("DELETE FROM key_share WHERE account = ? AND bytes = 0", (account,))
        self._charges.clear()

    def _own(self, session: int, keys: int) -> None:
        if session:
            self.db.execute(_OWNED, (keys, session))

    def commit(self, at: int) -> int:
        """Ends the changes of one command. Returns their revision, or the newest one if nothing
        changed."""
        if not self._changes:
            return self.batch.revision
        self.batch.revision = revision = self._revision
        for place, change in enumerate(self._changes):
            key, value = change.key, change.value
            self._history.append(
                (revision, place, at, key, value, change.created, change.version, change.session)
            )
            self._row_bytes += len(key) + (0 if value is None else len(value))
        self._rows += len(self._changes)
        self.batch.events.append(KeysChanged(revision, at, tuple(self._changes)))
        return revision

    def savepoint(self) -> Callable[[], None]:
        """Returns a function that resets counters and history to their present state, for a caller
        that rolls back the rows."""
        state = vars(self) | {"_history": list(self._history), "_charges": self._charges.copy()}
        return lambda: vars(self).update(state)

    def store(self) -> None:
        """Writes the history and the counters. Called once, at the end of the entry."""
        if not self._loaded:
            return
        self._store_charges()
        if self._history:
            self.db.executemany(_RECORD, self._history)  # type: ignore[arg-type]
        if (
            self._rows > MAX_HISTORY_ROWS + HISTORY_SLACK_ROWS
            or self._row_bytes > MAX_HISTORY_BYTES + HISTORY_SLACK_BYTES
        ):
            self._forget(HISTORY_ROWS_PER_CLEANUP + 2 * len(self._history), None)
        self.db.execute(
            "UPDATE keyspace SET bytes = ?, rows = ?, row_bytes = ?, compacted = ?",
            (self._bytes, self._rows, self._row_bytes, self._compacted),
        )

    def compact(self, before: int) -> bool:
        """Deletes history from before the time `before` (wall ms), a limited number of rows.
        Returns True if more may be left.

        It does not delete changes of the current entry."""
        self._load()
        return self._forget(HISTORY_ROWS_PER_CLEANUP, before)

    def _forget(self, most: int, before: int | None) -> bool:
        """Deletes whole revisions from the start of the history: those older than `before`. If
        `before` is None, it deletes as many as exceed the limits. Reads at most `most` rows."""
        found = self.db.query(_OLDEST, (most,))
        rows, size = self._rows, self._row_bytes
        cut, last, left = 0, 0, (rows, size)
        for revision, at, length in found:
            if revision != last:
                # All rows before this revision belong to complete revisions, and can be deleted.
                cut, left = last, (rows, size)
                long = rows > MAX_HISTORY_ROWS or size > MAX_HISTORY_BYTES
                if not (long if before is None else at < before):
                    break
                last = revision
            rows, size = rows - 1, size - length
        else:
            if len(found) < most:
                cut, left = last, (rows, size)
        if not cut:
            return False
        self.db.execute("DELETE FROM kv_history WHERE revision <= ?", (cut,))
        self._rows, self._row_bytes = left
        self._compacted = cut
        return len(found) == most

    def _load(self) -> None:
        if not self._loaded:
            self._loaded = True
            self._bytes, self._rows, self._row_bytes, self._compacted = self.db.one(
                "SELECT bytes, rows, row_bytes, compacted FROM keyspace"
            )


def forget_history(db: Database, revision: int) -> None:
    """Deletes the history, because a new cluster history begins at `revision`. Clients with a watch
    have to read the keys again."""
    db.execute("DELETE FROM kv_history")
    db.execute("UPDATE keyspace SET rows = 0, row_bytes = 0, compacted = ?", (revision,))
