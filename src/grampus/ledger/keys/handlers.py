"""The handler of each command, by apply version.

A handler first checks everything that could refuse the command, and writes afterwards. It returns
the answer for the proposer, or a `Refusal`. Any exception ends the process.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import Any

from grampus.ledger.keys import (
    apply_keys,
    apply_sessions,
    endpoint_keys,
    join_tokens,
    reusable_tokens,
)
from grampus.ledger.keys.apply_sessions import once
from grampus.ledger.keys.commands import BeginSession, Compact, Delete, EndSession, Put, Txn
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

Handler = Callable[[Keyspace, Any], object]


def _once(handler: Callable[[Keyspace, Any], Any]) -> Handler:
    """Makes a repeated request of a session get its stored answer."""
    return wraps(handler)(lambda space, c: once(space, c.origin, lambda: handler(space, c)))


_VERSION_1: dict[type[Any], Handler] = {
    Put: _once(apply_keys.put),
    Delete: _once(apply_keys.delete),
    Txn: _once(apply_keys.txn),
    BeginSession: apply_sessions.begin,
    EndSession: apply_sessions.end,
    Compact: apply_keys.compact,
    CreateToken: join_tokens.create_token,
    UseToken: join_tokens.use_token,
    RevokeToken: join_tokens.revoke_token,
    RevokeWorker: join_tokens.revoke_worker,
}

_VERSION_3: dict[type[Any], Handler] = {
    **_VERSION_1,
    Put: _once(endpoint_keys.put),
    Delete: _once(endpoint_keys.delete),
    Txn: _once(endpoint_keys.txn),
}

_VERSION_8: dict[type[Any], Handler] = {
    **_VERSION_3,
    CreateGroupToken: join_tokens.create_group_token,
}

_VERSION_9: dict[type[Any], Handler] = {
    **_VERSION_8,
    CreateReusableToken: reusable_tokens.create_reusable_token,
    UseToken: reusable_tokens.use_token,
    AdmitEphemeral: reusable_tokens.admit_ephemeral,
}

HANDLERS: dict[int, dict[type[Any], Handler]] = {
    1: _VERSION_1,
    2: _VERSION_1,
    3: _VERSION_3,
    4: _VERSION_3,
    5: _VERSION_3,
    6: _VERSION_3,
    7: _VERSION_3,
    8: _VERSION_8,
    9: _VERSION_9,
    10: _VERSION_9,
    11: _VERSION_9,
}
