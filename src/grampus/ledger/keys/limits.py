"""Size limits of the key space, and the functions that check requests against them.

The metadata center stores metadata. Larger data belongs into files, blobs or databases. The limits
that `apply` uses are part of its version and cannot change within it.
"""

from __future__ import annotations

from collections.abc import Sequence

from grampus.errors import InvalidInput, Problem, TooLarge
from grampus.ledger.keys.commands import Compare, DeleteOp, GetOp, Op, PutOp

KEY_LIMIT = 512
VALUE_LIMIT = 64 * 1024
#: Maximum number of comparisons, and of operations in each branch, of one transaction.
TXN_LIMIT = 128
#: Maximum size of an encoded command in bytes.
COMMAND_LIMIT = 256 * 1024
#: Maximum number of keys that one command deletes, and that one session owns.
MAX_KEYS_PER_COMMAND = 500
#: Maximum size of all reads of one transaction together, in bytes.
MAX_TXN_READ_BYTES = 128 * 1024
#: Maximum size of all keys and values in bytes. Each key counts for KEY_OVERHEAD_BYTES more.
MAX_KEYSPACE_BYTES = 256 * 1024 * 1024
KEY_OVERHEAD_BYTES = 100
#: The parts of it that users share: for any keys, and for locks and registrations.
MAX_USERS_BYTES, MAX_LOCK_BYTES = 224 * 1024 * 1024, 240 * 1024 * 1024
#: Maximum size of the history, which watches use to resume. The history may exceed it by the slack
#: before its oldest part is deleted.
MAX_HISTORY_ROWS = 100_000
MAX_HISTORY_BYTES = 64 * 1024 * 1024
HISTORY_SLACK_ROWS = 1_000
HISTORY_SLACK_BYTES = 4 * 1024 * 1024
#: Maximum number of live sessions, and of those of one node. A session can have
#: MAX_UNACKED_REQUESTS unacknowledged requests; when their answers have MAX_UNACKED_BYTES, it must
#: acknowledge some before the next request.
MAX_SESSIONS = 10_000
MAX_SESSIONS_PER_NODE = 100
MAX_UNACKED_REQUESTS = 128
MAX_UNACKED_BYTES = 1024 * 1024
#: The part of the sessions that users share. The rest is for nodes.
MAX_USERS_SESSIONS = 9_000
#: With so many sessions, no further key gets a lifetime.
MAX_SESSIONS_WITH_LIFETIMES = 8_000
#: Limits of the time to live of a session, in ms.
MIN_TTL_MS = 1_000
MAX_TTL_MS = 3_600_000
NAME_LIMIT = 128


def size_of(key: bytes, value_size: int) -> int:
    """Returns the bytes that a key counts for."""
    return len(key) + value_size + KEY_OVERHEAD_BYTES


def check_key(key: bytes, what: str = "key") -> None:
    """Raises TooLarge, or InvalidInput if the key is empty or not UTF-8."""
    if not 1 <= len(key) <= KEY_LIMIT:
        if key:
            raise TooLarge(f"a {what} has at most {KEY_LIMIT} bytes, not {len(key)}")
        raise InvalidInput([Problem(f"a {what} cannot be empty", field=what)])
    try:
        key.decode()
    except UnicodeDecodeError:
        raise InvalidInput(
            [Problem(f"a {what} is UTF-8 text", field=what, found=repr(key[:60]))]
        ) from None


def check_prefix(prefix: bytes) -> None:
    """Checks a prefix like `check_key`, but the prefix can be empty."""
    if prefix:
        check_key(prefix, "prefix")


def check_value(value: bytes) -> None:
    """Raises TooLarge for a value of more than VALUE_LIMIT bytes."""
    if len(value) > VALUE_LIMIT:
        raise TooLarge(
            f"a value has at most {VALUE_LIMIT} bytes, not {len(value)}: store it elsewhere, and"
            " store its location here"
        )


def check_ttl(ttl: int) -> None:
    """Raises InvalidInput for a time to live outside of the limits. `ttl` is in ms."""
    if not MIN_TTL_MS <= ttl <= MAX_TTL_MS:
        raise InvalidInput(
            [Problem("the time to live of a session is out of range", field="ttl",
                     found=f"{ttl} ms", allowed=f"{MIN_TTL_MS} to {MAX_TTL_MS} ms")]
        )  # fmt: skip


def check_name(name: str, what: str) -> None:
    """Checks the name of a session, a lock or a topic. It becomes a part of a key, so it cannot
    contain `/`. Raises InvalidInput."""
    if not name or "/" in name or len(name.encode()) > NAME_LIMIT:
        allowed = f"1 to {NAME_LIMIT} bytes without `/`"
        raise InvalidInput(
            [Problem(f"this is not a valid name of a {what}", field=what, found=repr(name[:60]),
                     allowed=allowed)]
        )  # fmt: skip


def check_txn(
    compare: Sequence[Compare], then: Sequence[Op], orelse: Sequence[Op], session: int
) -> None:
    """Raises TooLarge for a transaction that is too long, and InvalidInput for one whose operations
    contradict each other."""
    for what, part in (("comparisons", compare), ("operations", then), ("operations", orelse)):
        if len(part) > TXN_LIMIT:
            raise TooLarge(f"a transaction has at most {TXN_LIMIT} {what}, not {len(part)}")
    for each in compare:
        check_key(each.key)
        if isinstance(each.value, bytes) is not (each.target == "value"):
            raise _impossible(
                f"`{each.target}` of `{each.key.decode()}` cannot be compared with this type of"
                " value"
            )
    for branch in (then, orelse):
        _check_branch(branch, session)


def _check_branch(branch: Sequence[Op], session: int) -> None:
    """Raises InvalidInput or TooLarge if one branch of a transaction is not valid."""
    put: set[bytes] = set()
    deletes: list[DeleteOp] = []
    for op in branch:
        match op:
            case PutOp():
                check_key(op.key)
                check_value(op.value)
                if op.ephemeral and not session:
                    raise _impossible(f"`{op.key.decode()}` is ephemeral: this requires a session")
                if op.key in put:
                    raise _impossible(f"`{op.key.decode()}` is put twice in one transaction")
                put.add(op.key)
            case DeleteOp():
                deletes.append(op)
            case GetOp():
                if not 0 <= op.limit <= MAX_KEYS_PER_COMMAND:
                    raise _impossible(
                        f"at most {MAX_KEYS_PER_COMMAND} keys can be read at once, not {op.limit}"
                    )
    for delete in deletes:
        end = delete.end or delete.start + b"\0"
        if any(delete.start <= key < end for key in put):
            raise _impossible("a key is put and deleted in one transaction")


def _impossible(message: str) -> InvalidInput:
    return InvalidInput([Problem(message)])


def end_of_prefix(prefix: bytes) -> bytes:
    """Returns the first key after all keys that begin with `prefix`. UTF-8 does not contain the
    byte 0xff."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\xff"
