"""Handlers and queries for join tokens and the keys of workers.

A token can be used once; `use_token` checks that. The ledger contains hashes, never secrets. A
worker is identified by the key with which it joined last. Servers are identified by the members in
the log, not by this table.
"""

from __future__ import annotations

import hmac

from msgspec import Struct

from grampus.ledger.commands import Refusal
from grampus.ledger.keys.join_token_commands import (
    CreateGroupToken,
    CreateToken,
    RevokeToken,
    RevokeWorker,
    UseToken,
)
from grampus.ledger.keys.keyspace import Keyspace
from grampus.storage.sqlite import Database

#: Maximum number of stored tokens, including used and expired ones.
MAX_JOIN_TOKENS = 1_000
#: How long an expired token is kept, in ms, so that its use is refused with the right reason.
EXPIRED_TOKEN_RETENTION_MS = 7 * 86_400_000
_ROLES = ("server", "worker")
_UNKNOWN = Refusal(
    "no-token",
    "this join token is not known here, or has been removed: make another one on a server",
)


class TokenRow(Struct, frozen=True):
    """A token in the ledger. Times are in wall ms."""

    id: str
    hash: str
    role: str
    name: str
    created: int
    expires: int
    #: When the token was used, and by which node; None and "" before.
    used: int | None
    used_by: str
    key: str


_COLUMNS = ", ".join(TokenRow.__struct_fields__)


def create_token(space: Keyspace, command: CreateToken) -> str | Refusal:
    """Creates a token, and deletes tokens that expired long ago."""
    db = space.db
    row = find_token(db, command.id)
    if row is not None:
        same = row.hash == command.hash and row.role == command.role and row.name == command.name
        return "created" if same else Refusal("conflict", f"there is a token {command.id} already")
    if command.role not in _ROLES:
        return Refusal("conflict", f"a token is for a server or a worker, not {command.role}")
    _forget(db, command.at)
    if count_tokens(db) >= MAX_JOIN_TOKENS:
        return Refusal("too-many", f"there are {MAX_JOIN_TOKENS} join tokens already: remove some")
    db.execute(
        f"INSERT INTO join_token ({_COLUMNS}) VALUES (?, ?, ?, ?, ?, ?, NULL, '', '')",
        (
            command.id, command.hash, command.role, command.name, command.at, command.expires,
        ),
    )  # fmt: skip
    return "created"


def create_group_token(space: Keyspace, command: CreateGroupToken) -> str | Refusal:
    answer = create_token(space, command.token)
    if not isinstance(answer, Refusal):
        space.db.execute(
            "DELETE FROM join_group WHERE token NOT IN (SELECT id FROM join_token)"
            " AND token NOT IN (SELECT token FROM worker_key)"
        )
        space.db.execute(
            "INSERT OR IGNORE INTO join_group (token, grp) VALUES (?, ?)",
            (command.token.id, command.group),
        )
    return answer


def use_token(space: Keyspace, command: UseToken) -> str | Refusal:
    """Admits a node. All checks come first. The answer for a wrong secret is the same as for an
    unknown token."""
    db, row = space.db, find_token(space.db, command.id)
    if row is None or not hmac.compare_digest(row.hash, command.hash):
        return _UNKNOWN
    if (refusal := _may_use(db, row, command)) is not None:
        return refusal
    if row.used is not None:
        return "admitted"
    db.execute(
        "UPDATE join_token SET used = ?, used_by = ?, key = ? WHERE id = ?",
        (command.at, command.name, command.key, command.id),
    )
    if command.role == "worker":
        db.execute(
            "INSERT OR REPLACE INTO worker_key (name, key, token, at) VALUES (?, ?, ?, ?)",
            (command.name, command.key, command.id, command.at),
        )
    return "admitted"


def _may_use(db: Database, row: TokenRow, command: UseToken) -> Refusal | None:
    """Returns why the token cannot be used by this node, or None if it can."""
    name = command.name
    if command.at >= row.expires:
        return Refusal("expired", f"the join token {row.id} has expired: make another one")
    if command.role != row.role:
        return Refusal("conflict", f"the join token {row.id} is for a {row.role}")
    if row.name and name != row.name:
        return Refusal("conflict", f"the join token {row.id} is for {row.name} only")
    known = worker_key(db, name) if row.role == "worker" else None
    if row.used is not None:
        if (row.used_by, row.key) != (name, command.key):
            return Refusal("used", f"the join token {row.id} was used by {row.used_by}")
        if row.role == "worker" and known != row.key:
            return Refusal("conflict", f"worker {name} was removed: make another join token")
    elif known is not None and known != command.key and not row.name:
        return Refusal(
            "conflict",
            f"worker {name} has joined before with another key: choose another name, or make a"
            " join token for that name",
        )
    return None


def revoke_token(space: Keyspace, command: RevokeToken) -> str | Refusal:
    if find_token(space.db, command.id) is None:
        return Refusal("not-found", f"there is no join token {command.id}")
    space.db.execute("DELETE FROM join_token WHERE id = ?", (command.id,))
    return "revoked"


def revoke_worker(space: Keyspace, command: RevokeWorker) -> str | Refusal:
    if worker_key(space.db, command.name) is None:
        return Refusal("not-found", f"no worker {command.name} has joined")
    space.db.execute("DELETE FROM worker_key WHERE name = ?", (command.name,))
    return "revoked"


def find_token(db: Database, token: str) -> TokenRow | None:
    """Returns the token with this id, or None."""
    row = db.one(f"SELECT {_COLUMNS} FROM join_token WHERE id = ?", (token,))
    return None if row is None else TokenRow(*row)


def count_tokens(db: Database) -> int:
    count: int = db.value("SELECT count(*) FROM join_token")
    return count


def list_tokens(db: Database) -> list[TokenRow]:
    """Returns all stored tokens, the newest first."""
    rows = db.query(f"SELECT {_COLUMNS} FROM join_token ORDER BY created DESC, id")
    return [TokenRow(*row) for row in rows]


def worker_key(db: Database, name: str) -> str | None:
    """Returns the key that identifies the worker; None if it has not joined or was removed."""
    key: str | None = db.value("SELECT key FROM worker_key WHERE name = ?", (name,))
    return key


def worker_group(db: Database, name: str) -> str:
    """Returns the group that the worker's join token named, or ""."""
    sql = "SELECT g.grp FROM worker_key k JOIN join_group g ON g.token = k.token WHERE k.name = ?"
    return str(db.value(sql, (name,)) or "")


def _forget(db: Database, at: int) -> None:
    """Deletes a limited number of tokens that expired long ago."""
    db.execute(
        "DELETE FROM join_token WHERE id IN (SELECT id FROM join_token WHERE expires < ?"
        " ORDER BY expires, id LIMIT 100)",
        (at - EXPIRED_TOKEN_RETENTION_MS,),
    )
