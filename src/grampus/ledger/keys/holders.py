"""Queries that list locks, sessions and registrations with their holders."""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from grampus.domain.cluster.key_names import LOCKS, MEMBERS, queue_of
from grampus.ledger.keys.limits import end_of_prefix
from grampus.ledger.keys.queries import KeyQueries
from grampus.ledger.keys.values import SessionInfo

#: Lists have only the beginning of a value, and the first waiters of a lock.
MAX_VALUE_BYTES, MAX_WAITERS = 1024, 20
_CLAIMS = (
    f"SELECT key, substr(value, 1, {MAX_VALUE_BYTES}), created, session FROM kv"
    " WHERE key >= ? AND key < ?"
)

#: Returns True for the keys that a list may have.
IsShown = Callable[[bytes], bool]


class Claim(Struct, frozen=True):
    """A key with the session that holds it. A key that was put by hand may have none."""

    key: bytes
    value: bytes
    created: int
    session: SessionInfo | None


class LockView(Struct, frozen=True):
    name: str
    holder: Claim
    #: When the holder got the lock, in wall ms; None if that wasn't recorded.
    since: int | None
    waiting: int
    waiters: tuple[Claim, ...]


def list_locks(queries: KeyQueries, after: str, limit: int, is_shown: IsShown) -> list[LockView]:
    """Returns the locks that are held, beyond the one named `after`."""
    start = end_of_prefix(LOCKS + after.encode() + b"/") if after else LOCKS
    found: list[LockView] = []
    while len(found) < limit:
        key = queries.database.value(
            "SELECT min(key) FROM kv WHERE key >= ? AND key < ?", (start, end_of_prefix(LOCKS))
        )
        if key is None:
            break
        queue = queue_of(key)
        start = key + b"\0" if queue is None else end_of_prefix(queue)
        if queue is not None and is_shown(queue) and (lock := read_lock(queries, queue)):
            found.append(lock)
    return found


def read_lock(queries: KeyQueries, queue: bytes) -> LockView | None:
    """Returns None if nobody holds the lock."""
    db, end = queries.database, end_of_prefix(queue)
    rows = db.query(f"{_CLAIMS} ORDER BY created, key LIMIT ?", (queue, end, MAX_WAITERS + 1))
    if not rows:
        return None
    holder, *waiters = (_claim(queries, *row) for row in rows)
    since = db.value("SELECT since FROM lock_holder WHERE queue = ?", (queue,))
    name = queue.removeprefix(LOCKS).removesuffix(b"/").decode()
    return LockView(name, holder, since, queries.count(queue, end) - 1, tuple(waiters))


def list_registrations(
    queries: KeyQueries, after: bytes, limit: int, is_shown: IsShown
) -> list[Claim]:
    """Returns the keys `/members/NAME/ID` beyond the key `after`."""
    found: list[Claim] = []
    while len(found) < limit:
        rows = queries.database.query(
            f"{_CLAIMS} AND instr(substr(key, ?), ?) > 1 ORDER BY key LIMIT ?",
            (max(MEMBERS, after + b"\0"), end_of_prefix(MEMBERS), len(MEMBERS) + 1, b"/", limit),
        )
        found += [_claim(queries, *row) for row in rows if is_shown(row[0])]
        if len(rows) < limit:
            break
        after = rows[-1][0]
    return found[:limit]


def list_sessions(
    queries: KeyQueries, after: int, limit: int, is_shown: IsShown, is_open: Callable[[str], bool]
) -> list[tuple[SessionInfo, list[bytes]]]:
    """Returns the sessions beyond the ID `after`, each with the keys that are shown. Leaves out
    those that only have other keys, and those without keys whose owner fails `is_open`."""
    found: list[tuple[SessionInfo, list[bytes]]] = []
    while len(found) < limit and (sessions := queries.sessions_after(after, limit - len(found))):
        for session in sessions:
            owned = queries.session_keys(session.id)
            shown = sorted(filter(is_shown, owned))
            if shown or (not owned and is_open(session.owner)):
                found.append((session, shown))
        after = sessions[-1].id
    return found


def keys_of_lock_owners(queries: KeyQueries, start: bytes, end: bytes) -> list[bytes]:
    """Returns all keys of the sessions that own a lock's key in this range."""
    rows = queries.database.query(
        "SELECT DISTINCT session FROM kv WHERE key >= ? AND key < ?",
        (max(start, LOCKS), min(end, end_of_prefix(LOCKS))),
    )
    return [key for (session,) in rows for key in queries.session_keys(session)]


def _claim(
    queries: KeyQueries, key: bytes, value: bytes | None, created: int, session: int
) -> Claim:
    return Claim(key, value or b"", created, queries.session(session))
