"""Users with tokens on a node of `api_node`."""

from __future__ import annotations

import os

from grampus.auth.tokens import RANDOM_BYTES, make_secret, read_secret
from grampus.clock import SystemClock
from grampus.domain.access.people import DAY_MS, ApiToken, TokenKind
from grampus.domain.access.roles import Grant, Role
from grampus.ledger.access.commands import AddPerson, CreateApiToken
from tests.integration.api_node import Node


async def add_user(node: Node, name: str, *grants: str, **token) -> dict[str, str]:
    """Adds a user with grants such as `"author etl_*"` or `"admin"`. Returns the headers of a
    token of theirs; see `add_token`."""
    pairs = [(*grant.split(), "*")[:2] for grant in grants]
    person = AddPerson(1, name, tuple(Grant(Role(role), pattern) for role, pattern in pairs))
    assert await node.proposer.propose(person) == ["added"]
    return await add_token(node, name, **token)


async def add_token(node: Node, name: str, **fields) -> dict[str, str]:
    """Returns the headers of a new token. `fields` are those of `ApiToken`."""
    secret, now = make_secret(os.urandom(RANDOM_BYTES)), SystemClock().now()
    fields = {"kind": TokenKind.TOKEN, "expires": now + DAY_MS, "label": secret.id} | fields
    token = ApiToken(id=secret.id, person=name, hash=secret.hash, created=now, **fields)
    assert await node.proposer.propose(CreateApiToken(now, token)) == ["created"]
    return {"Authorization": f"Bearer {secret.text}"}


def token_id(headers: dict[str, str]) -> str:
    return read_secret(headers["Authorization"].split()[1]).id
