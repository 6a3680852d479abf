"""Queries about keys, their history and sessions. Each query reads one state of the ledger, and
returns a limited number of rows and bytes.
"""

from __future__ import annotations

from itertools import starmap

from msgspec import Struct

from grampus.domain.cluster.session_deadline import LIFETIME_INSTANCE
from grampus.errors import Compacted
from grampus.ledger.keys.limits import MAX_SESSIONS
from grampus.ledger.keys.values import KeyChange, KeysChanged, KeyValue, SessionInfo
from grampus.storage.sqlite import Database

#: Maximum number of keys of a page, and its size in bytes.
PAGE_ROWS = 1_000
PAGE_BYTES = 1024 * 1024
#: Maximum number of revisions of one page of history, and its size in bytes unless it has only one.
#: A watch keeps its page in memory until its client has read it.
MAX_HISTORY_REVISIONS, HISTORY_PAGE_BYTES = 500, 64 * 1024

_GET = (
    "SELECT m.value, k.value, k.created, k.modified, k.version, k.session FROM meta m"
    " LEFT JOIN kv k ON k.key = ? WHERE m.key = 'revision'"
)
_RANGE = (
    "SELECT key, value, created, modified, version, session FROM kv"
    " WHERE key >= ? AND key < ? ORDER BY key LIMIT ?"
)
_KEYS = "SELECT key FROM kv WHERE key >= ? AND key < ? ORDER BY key LIMIT ?"
_SIZE = (
    "SELECT ifnull(sum(length(key) + length(value)), 0) FROM kv WHERE key >= ? AND key <"
    " ifnull((SELECT key FROM kv WHERE key >= ? AND key < ? ORDER BY key LIMIT 1 OFFSET ?), ?)"
)
_PIECE = (
    "SELECT revision, sum(length(key) + ifnull(length(value), 0)) FROM kv_history"
    " WHERE revision > ? AND key >= ? AND key < ? GROUP BY revision ORDER BY revision LIMIT ?"
)
_CHANGES = (
    "SELECT revision, at, key, value, created, version, session FROM kv_history"
    " WHERE revision > ? AND revision <= ? AND key >= ? AND key < ? ORDER BY revision, place"
)


class Page(Struct, frozen=True):
    """Keys of a range, in order. `more` is true if the range contains further keys."""

    revision: int
    items: tuple[KeyValue, ...]
    more: bool


class HistoryPage(Struct, frozen=True):
    """Complete revisions, in order. The page contains all matching changes up to the revision
    `until`."""

    until: int
    facts: tuple[KeysChanged, ...]


class KeyQueries:
    """Queries over one read-only connection. An instance must not be used by two threads at
    once."""

    def __init__(self, db: Database) -> None:
        self._db = db

    @property
    def database(self) -> Database:
        return self._db

    def revision(self) -> int:
        """Returns the newest revision of the ledger."""
        revision: int = self._db.value("SELECT value FROM meta WHERE key = 'revision'")
        return revision

    def get(self, key: bytes) -> tuple[int, KeyValue | None]:
        """Returns the revision of the ledger, and the key or None."""
        revision, value, *numbers = self._db.one(_GET, (key,))
        return revision, None if value is None else KeyValue(key, value, *numbers)

    def range(self, start: bytes, end: bytes, limit: int) -> Page:
        """Returns keys from `start` to before `end`: at most `limit`, PAGE_ROWS and PAGE_BYTES, but
        at least one if there is any."""
        with self._db.transaction():
            revision = self.revision()
            count = min(limit, PAGE_ROWS)
            while count > 1 and (size := self._size(start, end, count)) > PAGE_BYTES:
                count = max(count * PAGE_BYTES // size, 1)
            rows = self._db.query(_RANGE, (start, end, count + 1))
        return Page(revision, tuple(starmap(KeyValue, rows[:count])), len(rows) > count)

    def _size(self, start: bytes, end: bytes, count: int) -> int:
        """Returns the bytes of the first `count` keys of a range, with their values."""
        size: int = self._db.value(_SIZE, (start, start, end, count, end))
        return size

    def keys(self, start: bytes, end: bytes, limit: int) -> list[bytes]:
        """Returns the first keys from `start` to before `end`, without reading their values."""
        return [key for (key,) in self._db.query(_KEYS, (start, end, limit))]

    def count(self, start: bytes, end: bytes) -> int:
        """Returns the number of keys from `start` to before `end`."""
        count: int = self._db.value(
            "SELECT count(*) FROM kv WHERE key >= ? AND key < ?", (start, end)
        )
        return count

    def history(self, after: int, start: bytes, end: bytes) -> HistoryPage:
        """Returns the changes in the range after revision `after`. For the next page, call it with
        `until`.

        Raises Compacted when some of these changes are deleted."""
        with self._db.transaction():
            self.check_not_compacted(after)
            found = self._db.query(_PIECE, (after, start, end, MAX_HISTORY_REVISIONS))
            size = count = 0
            for _, length in found:
                size += length
                if count and size > HISTORY_PAGE_BYTES:
                    break
                count += 1
            whole = count == len(found) < MAX_HISTORY_REVISIONS
            until = max(self.revision(), after) if whole else found[count - 1][0]
            rows = self._db.query(_CHANGES, (after, until, start, end))
        return HistoryPage(until, tuple(_events(rows)))

    def check_not_compacted(self, after: int) -> None:
        """Raises Compacted when changes after revision `after` are deleted."""
        compacted = self.compacted()
        if after < compacted:
            raise Compacted(
                f"the changes up to revision {compacted} are deleted: read the keys again, then"
                " watch from the revision after that of the answer",
                compacted + 1,
            )

    def compacted(self) -> int:
        """Returns the newest revision whose changes may be deleted. A watch can only start after
        it."""
        compacted: int = self._db.value("SELECT compacted FROM keyspace")
        return compacted

    def sessions(self) -> tuple[int, list[SessionInfo]]:
        """Returns the revision of the ledger, and all live sessions."""
        with self._db.transaction():
            return self.revision(), self.sessions_after(0, MAX_SESSIONS)

    def sessions_after(self, after: int, limit: int) -> list[SessionInfo]:
        """Returns live sessions in the order of their IDs."""
        return self._select_sessions("id > ? ORDER BY id LIMIT ?", after, limit)

    def _select_sessions(self, condition: str, *values: int) -> list[SessionInfo]:
        rows = self._db.query(
            "SELECT id, name, ttl, opened, instance, user, revoked, account FROM cluster_session"
            f" WHERE {condition}",
            values,
        )
        found = []
        for id, name, ttl, opened, instance, user, revoked, account in rows:
            owner = "" if instance.startswith(LIFETIME_INSTANCE) else account or user or ""
            found.append(SessionInfo(id, name, ttl, opened, user or "", bool(revoked), owner))
        return found

    def session_instances(self, owner: str, limit: int) -> list[str]:
        """Returns the `instance` of each session of a node."""
        rows = self._db.query(
            "SELECT instance FROM cluster_session WHERE instance >= ? AND instance < ?"
            " ORDER BY instance LIMIT ?",
            (owner + "/", owner + "0", limit),  # "0" follows "/"
        )
        return [instance for (instance,) in rows]

    def session_keys(self, id: int) -> list[bytes]:
        """Returns the keys that end with a session."""
        rows = self._db.query("SELECT key FROM kv WHERE session = ? AND session != 0", (id,))
        return [key for (key,) in rows]

    def session(self, id: int) -> SessionInfo | None:
        """Returns the live session, or None."""
        return next(iter(self._select_sessions("id = ?", id)), None)


def _events(rows: list[tuple[int, int, bytes, bytes | None, int, int, int]]) -> list[KeysChanged]:
    """Groups rows of the history by revision."""
    events: list[KeysChanged] = []
    changes: list[KeyChange] = []
    revision = at = 0
    for row in rows:
        if row[0] != revision:
            if changes:
                events.append(KeysChanged(revision, at, tuple(changes)))
            revision, at, changes = row[0], row[1], []
        changes.append(KeyChange(*row[2:]))
    if changes:
        events.append(KeysChanged(revision, at, tuple(changes)))
    return events
