"""Refuses what exceeds a user's share of the keys or the sessions.

`domain.access.shares` has the rule. A key counts for whoever wrote it last. A command that doesn't
make the key space grow is never refused. Locks and registrations are an account of their own, and
share a higher limit, so that values never take their room. Nodes may use the whole limit.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from grampus.domain.access.shares import OF_LOCKS, describe_account, share_of
from grampus.domain.cluster.key_names import LOCKS, MEMBERS, SERVERS, WORKERS
from grampus.domain.cluster.session_deadline import LIFETIME_INSTANCE
from grampus.domain.scalars.size import describe_size
from grampus.ledger.commands import Refusal
from grampus.ledger.keys import limits
from grampus.ledger.keys.commands import DeleteOp, Op, Put, PutOp
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.team_rows import has_users

#: Selects the sessions that count for a share. The `instance` of a node's begins with `NODE/`.
OF_NO_NODE = "(account <> '' OR instr(instance, '/') = 0)"
FULL = Refusal("no-space", "the key space is full: delete keys that are no longer needed")


def account_of_put(space: Keyspace, put: Put | PutOp) -> str:
    is_lock = put.ephemeral and put.key.startswith((LOCKS, MEMBERS))
    return OF_LOCKS + space.account if is_lock else space.account


def bytes_limit_of(account: str) -> int:
    """Returns the limit of which an account has a share."""
    return limits.MAX_LOCK_BYTES if account.startswith(OF_LOCKS) else limits.MAX_USERS_BYTES


def refuse_growth(space: Keyspace, ops: Sequence[Put | Op], size: int) -> Refusal | None:
    """`size` is that of the puts among `ops`, as if they replaced nothing."""
    if space.size + size <= share_of(limits.MAX_USERS_BYTES, 0):
        return None  # This fits every share, so it takes no reads.
    changes = _changes(space, ops)
    growth = changes.total()
    if growth <= 0:
        return None
    if not space.room(growth):
        return FULL
    if not has_users(space.db):
        return None
    for op in ops:
        if isinstance(op, Put | PutOp) and not op.key.startswith((SERVERS, WORKERS)):
            account = account_of_put(space, op)
            held = space.size_of(account) + changes[account]
            share = share_of(bytes_limit_of(account), space.size + growth - held)
            if changes[account] > 0 and held > share:
                return Refusal(
                    "no-space",
                    f"the key space has no more room for {describe_account(account)}, whose share"
                    f" is {describe_size(share)}: shorten some keys, or delete them with"
                    " grampus kv delete --prefix PREFIX",
                )
    return None


def _changes(space: Keyspace, ops: Sequence[Put | Op]) -> Counter[str]:
    """Returns by how many bytes the operations change each account."""
    changes, replaced = Counter[str](), list[bytes]()
    for op in ops:
        match op:
            case Put() | PutOp():
                changes[account_of_put(space, op)] += limits.size_of(op.key, len(op.value))
                replaced.append(op.key)
            case DeleteOp(start, end) if end:
                found = space.deletable(start, end, limits.MAX_KEYS_PER_COMMAND)
                replaced += [key for key, _ in found]
            case DeleteOp(start):
                replaced.append(start)
    for key in dict.fromkeys(replaced):
        if row := space.db.one("SELECT account, length(value) FROM kv WHERE key = ?", (key,)):
            changes[row[0]] -= limits.size_of(key, row[1])
    return changes


def refuse_session(space: Keyspace, instance: str) -> Refusal | None:
    db, account = space.db, space.account
    is_of_node = not account and "/" in instance
    if is_of_node or not has_users(db):
        return None
    is_lifetime = instance.startswith(LIFETIME_INSTANCE)
    limit = limits.MAX_SESSIONS_WITH_LIFETIMES if is_lifetime else limits.MAX_USERS_SESSIONS
    total = db.value("SELECT count(*) FROM cluster_session")
    if total < share_of(limit, 0):
        return None
    sql = f"SELECT count(*) FROM cluster_session WHERE account = ? AND {OF_NO_NODE}"
    held = db.value(sql, (account,))
    share = share_of(limit, total - held)
    if held < share:
        return None
    return Refusal(
        "too-many",
        f"there is no room for more sessions of {describe_account(account)}, whose share is"
        f" {share}. Each lock, registration and key with a ttl uses one: close some, or use a"
        " shorter ttl. To list them: grampus kv sessions",
    )
