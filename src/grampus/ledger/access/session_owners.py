"""Reads whose a session is, and which teams they belong to."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.access.roles import Role, patterns_for
from grampus.domain.access.shares import scope_of_account
from grampus.ledger.access.rows import held_grants
from grampus.ledger.keys.queries import KeyQueries


class Owner(NamedTuple):
    #: It is "" for the sessions of nodes, and for those of keys with a lifetime, which all writers
    #: of the key share.
    account: str
    #: The patterns on which the user is an author, or the scope of the tasks.
    patterns: tuple[str, ...]


def read_owner(queries: KeyQueries, account: str) -> Owner:
    if scope := scope_of_account(account):
        return Owner(account, (scope,))
    grants = held_grants(queries.database, account) if account else None
    return Owner(account, patterns_for(grants or (), Role.AUTHOR))


def read_owner_and_keys(queries: KeyQueries, id: int) -> tuple[Owner, list[bytes]]:
    session = queries.session(id)
    return read_owner(queries, session.owner if session else ""), queries.session_keys(id)
