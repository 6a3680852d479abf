"""Keeps a lock from getting a second holder when somebody else changes its key.

Such a change *breaks* the lock. The holder's session is revoked, so the leader confirms no further
keep-alive, and ends the session when its time is up. Until then the holder may rely on the lock, so
it stays first in line: an overwritten key still belongs to it, and a deleted key is replaced by one
with the suffix `.broken` and the same create revision. Waiting clients need not know any of this.
"""

from __future__ import annotations

from grampus.domain.cluster.key_names import BROKEN, SERVERS, WORKERS, place_in, queue_of
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.keys.limits import end_of_prefix
from grampus.ledger.keys.values import KeysChanged
from grampus.storage.sqlite import Database


class LockGuard:
    """Implements `keyspace.Guard` for one command of the session `writer`, or of none (0)."""

    def __init__(self, space: Keyspace, writer: int) -> None:
        self._space = space
        self._writer = writer
        #: The sessions whose locks the command has broken.
        self.broken: list[int] = []

    def keeps_owner(self, key: bytes, owner: int, created: int) -> bool:
        queue = self._queue_of_place(key, owner)
        if queue is not None and self._breaks(queue, owner, created):
            self.broken.append(owner)
        return queue is not None

    def on_deleted(self, key: bytes, owner: int, created: int) -> None:
        queue = self._queue_of_place(key, owner)
        if queue is not None and self._breaks(queue, owner, created):
            self.broken.append(owner)
            self._space.put_backdated(place_in(queue, owner) + BROKEN, owner, created)

    def _queue_of_place(self, key: bytes, owner: int) -> bytes | None:
        queue = queue_of(key)
        return queue if queue and key.removesuffix(BROKEN) == place_in(queue, owner) else None

    def _breaks(self, queue: bytes, owner: int, created: int) -> bool:
        if owner == self._writer:
            return False
        db = self._space.db
        is_waiting = db.value(
            "SELECT 1 FROM kv WHERE key >= ? AND key < ? AND created < ? LIMIT 1",
            (queue, end_of_prefix(queue), created),
        )
        return not is_waiting and not _lists_node(db, owner)


def _lists_node(db: Database, session: int) -> bool:
    """Only admins may end such a session, but any author could take a lock in its name."""
    rows = db.query("SELECT key FROM kv WHERE session = ? AND session != 0", (session,))
    return any(key.startswith((SERVERS, WORKERS)) for (key,) in rows)


def record_holders(db: Database, changed: KeysChanged) -> None:
    """Records the time for each lock that these changes have given a new holder."""
    for queue in dict.fromkeys(queue_of(change.key) for change in changed.changes):
        if queue is None:
            continue
        token = db.value(
            "SELECT min(created) FROM kv WHERE key >= ? AND key < ?", (queue, end_of_prefix(queue))
        )
        if token is None:
            db.execute("DELETE FROM lock_holder WHERE queue = ?", (queue,))
        elif token == changed.revision:
            db.execute(
                "INSERT OR REPLACE INTO lock_holder (queue, token, since) VALUES (?, ?, ?)",
                (queue, token, changed.at),
            )
        else:
            # A lock that has been in use since before this table existed has no row.
            db.execute(
                "UPDATE lock_holder SET token = ?, since = ? WHERE queue = ? AND token != ?",
                (token, changed.at, queue, token),
            )
