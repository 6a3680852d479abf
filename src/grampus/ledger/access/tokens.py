"""Stores and ends tokens, logins, codes and invitations, and renews the node's token.

A row stays for a while after it has ended, so that its holder can be told why it does not work.
"""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.people import (
    MAX_TOKENS,
    MAX_TOKENS_PER_USER,
    ApiToken,
    TokenKind,
    explain_hold,
)
from grampus.ledger.access.changes import actor_name, announce
from grampus.ledger.access.commands import (
    CreateApiToken,
    RenewNodeToken,
    RevokeApiToken,
)
from grampus.ledger.access.events import NodeTokenRenewed
from grampus.ledger.access.rows import TOKEN_COLUMNS, find_person, find_token, node_token_number
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.transaction import RunTransaction

#: How many rows of one user stay after they have ended: of tokens, and of all other kinds.
MAX_ENDED_TOKENS, MAX_ENDED_LOGINS = 20, 5

_END = "UPDATE api_token SET ended = ?, ended_by = ? WHERE id = ?"
_OF_PERSON = "FROM api_token WHERE person = ?1 AND (kind = 'token') = ?2"


def create_token(tx: RunTransaction, command: CreateApiToken) -> str | Refusal:
    person = find_person(tx.db, command.token.person)
    if person is not None and command.if_stamp not in (None, person.stamp):
        return Refusal("stale-stamp", f"the password or the rights of {person.name} have changed")
    return store_token(tx, command.at, command.token) or "created"


def store_token(tx: RunTransaction, at: int, token: ApiToken) -> Refusal | None:
    """Stores a row of any kind. If its user has too many logins, the oldest one ends."""
    name, is_token = token.person, token.kind is TokenKind.TOKEN
    if name != NODE_USER:
        if (person := find_person(tx.db, name)) is None:
            return Refusal("not-found", f"there is no user {name}")
        if person.disabled:
            return Refusal("conflict", f"the user {name} is disabled")
        if refusal := refuse_held(tx, name):
            return refusal
    if find_token(tx.db, token.id) is not None:
        return Refusal("conflict", f"there is a token with the ID {token.id} already")
    valid = tx.db.query(
        f"SELECT id, label {_OF_PERSON} AND ended IS NULL AND expires > ?3 ORDER BY created, id",
        (name, is_token, at),
    )
    is_full = len(valid) >= MAX_TOKENS_PER_USER
    if is_token and any(label == token.label for _, label in valid):
        text = f"{name} has a token named {token.label} already: revoke it, or choose another name"
        return Refusal("conflict", text)
    if is_token and is_full:
        text = f"{name} has {MAX_TOKENS_PER_USER} tokens, which is the limit: revoke some"
        return Refusal("too-many", text)
    in_use = "SELECT count(*) FROM api_token WHERE ended IS NULL AND expires > ?"
    if not is_full and tx.db.value(in_use, (at,)) >= MAX_TOKENS:
        text = f"there are {MAX_TOKENS} tokens and logins, which is the limit: revoke some"
        return Refusal("too-many", text)
    if is_full:
        tx.db.execute(_END, (at, "system", valid[0][0]))
    if token.kind is TokenKind.INVITATION:
        end_tokens_of(tx, at, name, (TokenKind.INVITATION,), actor_name(tx))
    tx.db.execute(
        f"DELETE FROM api_token WHERE id IN (SELECT id {_OF_PERSON}"
        " AND (ended IS NOT NULL OR expires <= ?3)"
        " ORDER BY coalesce(ended, expires) DESC, id LIMIT -1 OFFSET ?4)",
        (name, is_token, at, MAX_ENDED_TOKENS if is_token else MAX_ENDED_LOGINS),
    )
    tx.db.execute(
        f"INSERT INTO api_token ({TOKEN_COLUMNS})"
        " VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, NULL, '')",
        (
            token.id, name, token.kind.value, token.hash, token.created, token.expires,
            token.cookie_hash, token.role and token.role.value, token.pattern,
            ",".join(token.operations), token.label,
        ),
    )  # fmt: skip
    announce(tx, at, name)
    return None


def refuse_held(tx: RunTransaction, who: str) -> Refusal | None:
    sql = "SELECT 1 FROM held_user WHERE name = ?"
    is_held = tx.db.one(sql, (who,)) is not None
    return Refusal("conflict", explain_hold(who)) if is_held else None


def revoke_token(tx: RunTransaction, command: RevokeApiToken) -> bool | Refusal:
    if find_token(tx.db, command.id) is None:
        return Refusal("not-found", f"there is no token {command.id}")
    return end_token(tx, command.at, command.id, actor_name(tx))


def end_token(tx: RunTransaction, at: int, id: str, by: str) -> bool:
    """Ends a row of any kind. Returns False if it does not exist or has ended before."""
    token = find_token(tx.db, id)
    if token is None or token.ended is not None:
        return False
    tx.db.execute(_END, (at, by, id))
    announce(tx, at, token.person)
    return True


def end_tokens_of(
    tx: RunTransaction, at: int, person: str, kinds: Iterable[TokenKind], by: str
) -> int:
    """Ends the rows of one user that have these kinds. Returns how many of them were valid."""
    wanted = {kind.value for kind in kinds}
    rows = tx.db.query(
        "SELECT id, kind, expires FROM api_token WHERE person = ? AND ended IS NULL ORDER BY id",
        (person,),
    )
    # Expired ones end too, because the clock of this command can be ahead of other servers.
    found = [(id, expires) for id, kind, expires in rows if kind in wanted]
    if found:
        tx.db.executemany(_END, [(at, by, id) for id, _ in found])
        announce(tx, at, person)
    return sum(expires > at for _, expires in found)


def renew_node_token(tx: RunTransaction, command: RenewNodeToken) -> int | Refusal:
    at, number = command.at, command.number
    if number != node_token_number(tx.db) + 1:
        return Refusal("conflict", "the node's token has just been renewed by another request")
    end_tokens_of(tx, at, NODE_USER, tuple(TokenKind), actor_name(tx))
    revision = announce(tx, at, NODE_USER, NodeTokenRenewed, number=number)
    tx.db.execute(
        "INSERT INTO node_token (number, revision, at) VALUES (?, ?, ?)", (number, revision, at)
    )
    return number
