"""Guards the keys that contain the addresses of endpoints. Only `apply`
writes them: a user with write access could redirect the requests of other users.

Puts and deletes below the two prefixes are refused. A delete of a wider range skips these keys. If
a user created such a key before apply version 3, it can still be deleted by its name.
"""

from __future__ import annotations

from grampus.domain.service import INTERPRETER_KEYS, SERVICE_KEYS
from grampus.ledger.commands import Refusal
from grampus.ledger.keys import apply_keys
from grampus.ledger.keys.commands import (
    Delete,
    Deleted,
    DeleteOp,
    GetOp,
    Put,
    PutOp,
    Txn,
    TxnDone,
    Written,
)
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.keys.limits import end_of_prefix, size_of
from grampus.ledger.keys.shares import refuse_growth

_PREFIXES = (INTERPRETER_KEYS, SERVICE_KEYS)
#: The ranges of the guarded keys, in order.
_RANGES = tuple((prefix, end_of_prefix(prefix)) for prefix in _PREFIXES)
_GUARDED = Refusal(
    "reserved",
    "keys below /grampus/services/ and /grampus/interpreters/ say where services and interpreters"
    " are: only the cluster changes them",
)


def put(space: Keyspace, command: Put) -> Written | Refusal:
    return _GUARDED if command.key.startswith(_PREFIXES) else apply_keys.put(space, command)


def refuse_put(space: Keyspace, op: PutOp) -> Refusal | None:
    """Returns what `put` would refuse, apart from the limits of a session."""
    if op.key.startswith(_PREFIXES):
        return _GUARDED
    return refuse_growth(space, (op,), size_of(op.key, len(op.value)))


def delete(space: Keyspace, command: Delete) -> Deleted | Refusal:
    if _is_guarded(space, command):
        return _GUARDED
    space.guarded = _RANGES
    return apply_keys.delete(space, command)


def txn(space: Keyspace, command: Txn) -> TxnDone | Refusal:
    """Refuses the transaction even if only the branch that is not executed would change such a key,
    so that the answer does not depend on other keys."""
    if any(_is_guarded(space, op) for op in (*command.then, *command.orelse)):
        return _GUARDED
    space.guarded = _RANGES
    return apply_keys.txn(space, command)


def is_of_endpoint(key: bytes) -> bool:
    return key.startswith(_PREFIXES)


def _is_guarded(space: Keyspace, op: Delete | DeleteOp | PutOp | GetOp) -> bool:
    """Returns True if the operation would change guarded keys only."""
    match op:
        case PutOp():
            return op.key.startswith(_PREFIXES)
        case GetOp():
            return False
    if op.end:
        return any(start <= op.start and op.end <= end for start, end in _RANGES)
    return op.start.startswith(_PREFIXES) and bool(
        space.db.value("SELECT 1 FROM endpoint WHERE key = ?", (op.start,))
    )
