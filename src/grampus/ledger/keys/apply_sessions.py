"""Handlers for sessions, and for requests that are applied once.

Only a command ends a session, because `apply` reads no clock. The end deletes the session, its keys
and its stored answers. Later requests of the session are refused.
"""

from __future__ import annotations

from collections.abc import Callable

from grampus.domain.cluster.session_deadline import LIFETIME_INSTANCE, revoked_text
from grampus.ledger.commands import Refusal
from grampus.ledger.keys.commands import (
    Answer,
    BeginSession,
    EndSession,
    Origin,
    decode_answer,
    encode_answer,
)
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.keys.limits import (
    MAX_SESSIONS,
    MAX_SESSIONS_WITH_LIFETIMES,
    MAX_UNACKED_BYTES,
    MAX_UNACKED_REQUESTS,
)
from grampus.ledger.keys.lock_keys import LockGuard
from grampus.ledger.keys.shares import refuse_session
from grampus.ledger.keys.values import SessionBegan, SessionOver, SessionRevoked


def begin(space: Keyspace, command: BeginSession) -> int | Refusal:
    """Starts a session, or returns the id of the session with the same `instance`."""
    db, batch = space.db, space.batch
    if (known := find_session(space, command.instance)) is not None:
        return known
    if refusal := refuse_session(space, command.instance):
        return refusal
    if refusal := _refuse_lifetime(space, command.instance):
        return refusal
    if db.value("SELECT count(*) FROM cluster_session") >= MAX_SESSIONS:
        return Refusal("too-many", f"there are {MAX_SESSIONS} sessions already: end some")
    batch.revision += 1
    session = batch.revision
    db.execute(
        "INSERT INTO cluster_session (id, instance, name, ttl, opened, acked, keys, user)"
        " VALUES (?, ?, ?, ?, ?, 0, 0, ?)",
        (session, command.instance, command.name, command.ttl, command.at, space.user),
    )
    if space.account:
        db.execute("UPDATE cluster_session SET account = ? WHERE id = ?", (space.account, session))
    batch.events.append(SessionBegan(session, command.at, command.name, command.ttl))
    return session


def find_session(space: Keyspace, instance: str) -> int | None:
    sql = "SELECT id FROM cluster_session WHERE instance = ?"
    session: int | None = space.db.value(sql, (instance,))
    return session


def _refuse_lifetime(space: Keyspace, instance: str) -> Refusal | None:
    """Keys with a lifetime leave some sessions for nodes, locks and registrations."""
    if not instance.startswith(LIFETIME_INSTANCE):
        return None
    if space.db.value("SELECT count(*) FROM cluster_session") < MAX_SESSIONS_WITH_LIFETIMES:
        return None
    return Refusal(
        "too-many",
        f"there are {MAX_SESSIONS_WITH_LIFETIMES} sessions and keys with a ttl already: use a"
        " shorter ttl, or put several keys into one session",
    )


def revoke(space: Keyspace, at: int, session: int) -> None:
    """Marks a session, so that the leader lets it expire."""
    if refuse_revoked(space, session) is None:
        space.db.execute("UPDATE cluster_session SET revoked = 1 WHERE id = ?", (session,))
        space.batch.revision += 1
        space.batch.events.append(SessionRevoked(space.batch.revision, at, session))


def refuse_revoked(space: Keyspace, session: int) -> Refusal | None:
    if not space.db.value("SELECT revoked FROM cluster_session WHERE id = ?", (session,)):
        return None
    return Refusal("no-session", revoked_text(session))


def is_of_other_user(space: Keyspace, session: int) -> bool:
    """Returns True if the command's sender is known not to be the session's holder."""
    user = space.db.value("SELECT user FROM cluster_session WHERE id = ?", (session,))
    return user not in (None, space.user)


def end_or_revoke(space: Keyspace, command: EndSession) -> str | Refusal:
    """Like `end`, but another user only breaks the session's locks, and deletes its other keys."""
    session = command.session
    if command.reason == "closed" and is_of_other_user(space, session):
        guard = space.guard = LockGuard(space, 0)
        _delete_keys(space, command)
        space.guard = None
        if guard.broken:
            revoke(space, command.at, session)
            return "ended"
    return end(space, command)


def end(space: Keyspace, command: EndSession) -> str | Refusal:
    """Deletes the keys of the session in one revision, and then the session."""
    db, batch, session = space.db, space.batch, command.session
    if db.value("SELECT id FROM cluster_session WHERE id = ?", (session,)) is None:
        return _over(session)
    _delete_keys(space, command)
    db.execute("DELETE FROM cluster_result WHERE session = ?", (session,))
    db.execute("DELETE FROM cluster_session WHERE id = ?", (session,))
    batch.revision += 1
    batch.events.append(SessionOver(batch.revision, command.at, session, command.reason))
    return "ended"


def _delete_keys(space: Keyspace, command: EndSession) -> None:
    owned = space.db.query(
        "SELECT key FROM kv WHERE session = ? AND session != 0 ORDER BY key", (command.session,)
    )
    space.begin()
    for (key,) in owned:
        space.delete(key)
    space.commit(command.at)


def once(space: Keyspace, origin: Origin | None, carry_out: Callable[[], Answer]) -> Answer:
    """Applies a request by calling `carry_out`. If the request was applied before, returns its
    stored answer instead."""
    if origin is None:
        return carry_out()
    db, session, seq, acked = space.db, origin.session, origin.seq, origin.acked
    known = db.value("SELECT acked FROM cluster_session WHERE id = ?", (session,))
    if known is None:
        return _over(session)
    if not seq:
        return carry_out()
    if seq <= max(known, acked):
        return Refusal("forgotten", f"request {seq} of session {session} was acknowledged before")
    if seq > max(known, acked) + MAX_UNACKED_REQUESTS:
        return Refusal(
            "too-many",
            f"a session has at most {MAX_UNACKED_REQUESTS} requests whose answers it may ask for",
        )
    row = db.value(
        "SELECT answer FROM cluster_result WHERE session = ? AND seq = ?", (session, seq)
    )
    if row is not None:
        return decode_answer(row)
    waiting = db.value(
        "SELECT sum(length(answer)) FROM cluster_result WHERE session = ? AND seq > ?",
        (session, max(known, acked)),
    )
    if waiting is not None and waiting >= MAX_UNACKED_BYTES:
        return Refusal(
            "too-many",
            f"{waiting} bytes of answers wait for session {session} to acknowledge them: ask for"
            " less at a time, or one after the other",
        )
    answer = carry_out()
    db.execute(
        "INSERT INTO cluster_result (session, seq, answer) VALUES (?, ?, ?)",
        (session, seq, encode_answer(answer)),
    )
    if acked > known:
        db.execute("UPDATE cluster_session SET acked = ? WHERE id = ?", (acked, session))
        db.execute("DELETE FROM cluster_result WHERE session = ? AND seq <= ?", (session, acked))
    return answer


def _over(session: int) -> Refusal:
    return Refusal(
        "no-session",
        f"session {session} is over: its keys and locks are gone; begin a new one",
    )
