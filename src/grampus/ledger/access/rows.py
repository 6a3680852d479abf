"""Reads users, grants and tokens, for handlers and queries. The ledger has to have their tables."""

from __future__ import annotations

from typing import Any

import msgspec

from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.people import GROUP, ApiToken, Person, TokenKind
from grampus.domain.access.roles import ADMIN, Grant, Role, narrow
from grampus.ledger.actor import NO_STAMP, As
from grampus.ledger.team_rows import has_users as has_users
from grampus.storage.sqlite import Database

PEOPLE = (
    "SELECT name, stamp, created, can_login, password IS NOT NULL, issuer, subject, groups,"
    " last_login, disabled FROM person"
)
TOKEN_COLUMNS = (
    "id, person, kind, hash, created, expires, cookie_hash, role, pattern, operations, label,"
    " ended, ended_by"
)
_GROUPS = msgspec.json.Decoder(tuple[str, ...])


def read_person(row: Any) -> Person:
    """Converts a row of PEOPLE."""
    name, stamp, created, can_login, has_password, issuer, subject, groups, login, disabled = row
    return Person(
        name, stamp, created, bool(can_login), bool(has_password), issuer, subject,
        _GROUPS.decode(groups), login, bool(disabled),
    )  # fmt: skip


def read_token(row: Any) -> ApiToken:
    """Converts a row of TOKEN_COLUMNS."""
    id, person, kind, hash, created, expires, cookie, role, pattern, only, label, ended, by = row
    return ApiToken(
        id, person, TokenKind(kind), hash, created, expires, cookie, role and Role(role), pattern,
        tuple(only.split(",")) if only else (), label, ended, by,
    )  # fmt: skip


def find_person(db: Database, name: str) -> Person | None:
    row = db.one(f"{PEOPLE} WHERE name = ?", (name,))
    return None if row is None else read_person(row)


def find_token(db: Database, id: str) -> ApiToken | None:
    row = db.one(f"SELECT {TOKEN_COLUMNS} FROM api_token WHERE id = ?", (id,))
    return None if row is None else read_token(row)


def own_grants(db: Database, who: str) -> tuple[Grant, ...]:
    """Returns the grants of one user or `group:NAME`."""
    rows = db.query("SELECT role, pattern FROM access WHERE who = ? ORDER BY pattern", (who,))
    return tuple(Grant(Role(role), pattern) for role, pattern in rows)


def grants_of(db: Database, name: str) -> tuple[Grant, ...]:
    """Returns the grants of a user and of their groups; none for a disabled or unknown user."""
    if name == NODE_USER:
        return (ADMIN,)
    person = find_person(db, name)
    if person is None or person.disabled:
        return ()
    return _with_groups(db, person)


def held_grants(db: Database, name: str) -> tuple[Grant, ...] | None:
    """Like `grants_of`, even for a disabled user. Returns None if there is no such user."""
    person = find_person(db, name)
    return None if person is None else _with_groups(db, person)


def _with_groups(db: Database, person: Person) -> tuple[Grant, ...]:
    holders = (person.name, *(GROUP + group for group in person.groups))
    return tuple(dict.fromkeys(grant for who in holders for grant in own_grants(db, who)))


def actor_grants(db: Database, actor: As) -> tuple[Grant, ...]:
    """Returns the grants with which a command is applied. A task has none of its own."""
    if not actor.user:
        return () if actor.stamp == NO_STAMP else (ADMIN,)
    grants = grants_of(db, actor.user)
    token = find_token(db, actor.token) if actor.token else None
    return grants if token is None else narrow(grants, token.role, token.pattern)


def node_token_number(db: Database) -> int:
    """Returns how often the node's token was renewed."""
    return int(db.value("SELECT coalesce(max(number), 0) FROM node_token"))


def run_authors(db: Database, run: str) -> list[tuple[str, str, str]]:
    """Returns the users and tasks that started or retried a run: the name in the audit log, the
    user or "", and the run of the task or ""."""
    sql = "SELECT who, user, sender FROM run_author WHERE run = ? ORDER BY who, sender"
    return db.query(sql, (run,))
