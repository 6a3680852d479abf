"""The handler of each command for keys, sessions and join tokens.

A handler first checks everything that could refuse the command, and writes afterwards. It returns
the answer for the proposer, or a `Refusal`. Any exception ends the process.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import Any

from grampus.domain.cluster.key_names import LOCKS, SERVERS
from grampus.ledger.commands import Refusal
from grampus.ledger.keys import (
    apply_keys,
    apply_sessions,
    endpoint_keys,
    join_tokens,
    lock_keys,
    reusable_tokens,
    service_addresses,
)
from grampus.ledger.keys.apply_sessions import once
from grampus.ledger.keys.commands import (
    BeginSession,
    BeginWithKey,
    Compact,
    Delete,
    EndSession,
    Origin,
    Put,
    PutOp,
    Txn,
)
from grampus.ledger.keys.join_token_commands import (
    AdmitEphemeral,
    CreateGroupToken,
    CreateReusableToken,
    CreateToken,
    RevokeToken,
    RevokeWorker,
    UseToken,
)
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.keys.values import KeysChanged

Handler = Callable[[Keyspace, Any], object]


def _once(handler: Callable[[Keyspace, Any], Any]) -> Handler:
    """Makes a repeated request of a session get its stored answer."""
    return wraps(handler)(lambda space, c: once(space, c.origin, lambda: handler(space, c)))


def _guarding_locks(handler: Handler) -> Handler:
    """Revokes the sessions whose locks a write breaks. They can still release what they hold."""

    @wraps(handler)
    def handle(space: Keyspace, command: Put | Delete | Txn) -> object:
        writer = 0 if command.origin is None else command.origin.session
        needs_session = writer and not isinstance(command, Delete)
        if needs_session and (refusal := apply_sessions.refuse_revoked(space, writer)):
            return refusal
        if writer and apply_sessions.is_of_other_user(space, writer):
            writer = 0
        guard = space.guard = lock_keys.LockGuard(space, writer)
        answer = handler(space, command)
        space.guard = None
        for session in guard.broken:
            apply_sessions.revoke(space, command.at, session)
        return answer

    return handle


def _observed(handler: Handler) -> Handler:
    """Updates what follows from the keys of locks and servers."""

    @wraps(handler)
    def handle(space: Keyspace, command: Put | Delete | Txn | EndSession) -> object:
        before = len(space.batch.events)
        answer = handler(space, command)
        for event in space.batch.events[before:]:
            if isinstance(event, KeysChanged):
                lock_keys.record_holders(space.db, event)
                if any(change.key.startswith(SERVERS) for change in event.changes):
                    service_addresses.follow_servers(space, event.at)
        return answer

    return handle


_any_put = _observed(_guarding_locks(endpoint_keys.put))


@wraps(endpoint_keys.put)
def _put(space: Keyspace, command: Put) -> object:
    """Spares an ordinary put the cost of rules that can't concern it."""
    if command.origin is None and not command.key.startswith((LOCKS, SERVERS)):
        return endpoint_keys.put(space, command)
    return _any_put(space, command)


def _begin_with_key(space: Keyspace, command: BeginWithKey) -> int | Refusal:
    begin, key, value = command.begin, command.key, command.value
    if (known := apply_sessions.find_session(space, begin.instance)) is not None:
        return known
    if refusal := endpoint_keys.refuse_put(space, PutOp(key, value, ephemeral=True)):
        return refusal
    session = apply_sessions.begin(space, begin)
    if not isinstance(session, Refusal):
        _any_put(space, Put(begin.at, key, value, Origin(session), ephemeral=True))
    return session


HANDLERS: dict[type[Any], Handler] = {
    Put: _once(_put),
    Delete: _once(_observed(_guarding_locks(endpoint_keys.delete))),
    Txn: _once(_observed(_guarding_locks(endpoint_keys.txn))),
    BeginSession: apply_sessions.begin,
    BeginWithKey: _begin_with_key,
    EndSession: _observed(apply_sessions.end_or_revoke),
    Compact: apply_keys.compact,
    CreateToken: join_tokens.create_token,
    UseToken: reusable_tokens.use_token,
    RevokeToken: join_tokens.revoke_token,
    RevokeWorker: join_tokens.revoke_worker,
    CreateGroupToken: join_tokens.create_group_token,
    CreateReusableToken: reusable_tokens.create_reusable_token,
    AdmitEphemeral: reusable_tokens.admit_ephemeral,
}
