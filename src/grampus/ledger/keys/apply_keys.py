"""Handlers that change keys and delete old history.

Each handler first checks everything that could refuse the command, so that a refusal changes
nothing.
"""

from __future__ import annotations

from grampus.ledger.commands import Refusal
from grampus.ledger.keys.commands import (
    Compact,
    Compare,
    Delete,
    Deleted,
    DeleteOp,
    GetDone,
    GetOp,
    Op,
    Put,
    PutOp,
    Txn,
    TxnDone,
    Written,
)
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.keys.limits import (
    MAX_KEYS_PER_COMMAND,
    MAX_TXN_READ_BYTES,
    size_of,
)
from grampus.ledger.keys.shares import account_of_put, refuse_growth
from grampus.ledger.keys.values import KeyValue

_TOO_MANY = Refusal(
    "too-many",
    f"more than {MAX_KEYS_PER_COMMAND} keys would be deleted at once: delete them in several steps",
)
_OWNER = Refusal("too-many", f"a session owns at most {MAX_KEYS_PER_COMMAND} keys")


def put(space: Keyspace, command: Put) -> Written | Refusal:
    """Creates or replaces a key."""
    session = 0
    if command.ephemeral:
        assert command.origin is not None, "only servers make commands"
        session = command.origin.session
        if not _may_own(space, session, 1):
            return _OWNER
    if refusal := refuse_growth(space, (command,), _size(command)):
        return refusal
    space.begin()
    space.put(command.key, command.value, session, account_of_put(space, command))
    return Written(space.commit(command.at))


def delete(space: Keyspace, command: Delete) -> Deleted | Refusal:
    """Deletes a key or a range."""
    if (
        command.end
        and len(space.deletable(command.start, command.end, MAX_KEYS_PER_COMMAND + 1))
        > MAX_KEYS_PER_COMMAND
    ):
        return _TOO_MANY
    space.begin()
    count = _delete(space, command)
    return Deleted(space.commit(command.at), count)


def txn(space: Keyspace, command: Txn) -> TxnDone | Refusal:
    """Executes one branch of a transaction."""
    succeeded = all(_holds(space, compare) for compare in command.compare)
    ops = command.then if succeeded else command.orelse
    session = 0 if command.origin is None else command.origin.session
    if refusal := _refuse(space, ops, session):
        return refusal
    space.begin()
    read = 0
    results: list[Written | Deleted | GetDone] = []
    for op in ops:
        match op:
            case PutOp():
                space.put(
                    op.key, op.value, session if op.ephemeral else 0, account_of_put(space, op)
                )
                results.append(Written(0))
            case DeleteOp():
                results.append(Deleted(0, _delete(space, op)))
            case GetOp():
                got, read = _get(space, op, read)
                results.append(got)
    return TxnDone(space.commit(command.at), succeeded, tuple(results))


def compact(space: Keyspace, command: Compact) -> bool:
    """Deletes old history."""
    return space.compact(command.before)


def _refuse(space: Keyspace, ops: tuple[Op, ...], session: int) -> Refusal | None:
    """Returns why the operations are refused, or None."""
    size = deleted = owned = 0
    for op in ops:
        match op:
            case PutOp():
                size += _size(op)
                owned += op.ephemeral
            case DeleteOp(start, end) if end:
                deleted += len(space.deletable(start, end, MAX_KEYS_PER_COMMAND + 1))
            case DeleteOp():
                deleted += 1
    if deleted > MAX_KEYS_PER_COMMAND:
        return _TOO_MANY
    if size and (refusal := refuse_growth(space, ops, size)):
        return refusal
    if owned and not _may_own(space, session, owned):
        return _OWNER
    return None


def _may_own(space: Keyspace, session: int, more: int) -> bool:
    """Returns True if the session can own `more` further keys."""
    keys: int = space.db.value("SELECT keys FROM cluster_session WHERE id = ?", (session,))
    return keys + more <= MAX_KEYS_PER_COMMAND


def _size(op: Put | PutOp) -> int:
    return size_of(op.key, len(op.value))


def _delete(space: Keyspace, op: Delete | DeleteOp) -> int:
    if op.end:
        return space.delete_range(op.start, op.end)
    return int(space.delete(op.start))


def _holds(space: Keyspace, compare: Compare) -> bool:
    """Returns True if the comparison is true."""
    if compare.target == "value":
        found = space.get(compare.key)
        if found is None:
            return False
        have: object = found.value
    else:
        created, modified, version, session = space.numbers(compare.key)
        have = {
            "created": created, "modified": modified, "version": version, "session": session
        }[compare.target]  # fmt: skip
    match compare.sign:
        case "=":
            return have == compare.value
        case "!=":
            return have != compare.value
        case "<":
            return have < compare.value  # type: ignore[operator]
        case ">":
            return have > compare.value  # type: ignore[operator]


def _get(space: Keyspace, op: GetOp, read: int) -> tuple[GetDone, int]:
    """Reads for a `GetOp`. `read` is the number of bytes that the transaction has read before; the
    new number is returned, too."""
    end = op.end or op.start + b"\0"
    keys = space.keys(op.start, end, op.limit + 1)
    items: list[KeyValue] = []
    for key, size in keys[: op.limit]:
        if read and read + len(key) + size > MAX_TXN_READ_BYTES:
            return GetDone(tuple(items), True), read
        found = space.get(key)
        assert found is not None
        items.append(found)
        read += len(key) + size
    return GetDone(tuple(items), len(keys) > op.limit), read
