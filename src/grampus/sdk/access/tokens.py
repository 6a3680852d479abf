"""Manages the tokens with which programs use the API. See `Client().tokens`."""

from __future__ import annotations

import builtins
import math
from collections.abc import Sequence
from datetime import timedelta

from grampus.domain.access.people import MAX_TOKEN_LIFE_MS
from grampus.domain.scalars.duration import parse_duration
from grampus.errors import InvalidInput, Problem
from grampus.http_client.transport import Transport
from grampus.sdk.access.answers import ApiTokenInfo, NewApiToken, Renewal
from grampus.sdk.http.documents import Documents
from grampus.sdk.http.naming import segment


class Tokens:
    """Your tokens and logins; for admins, those of all users.

        secret = client.tokens.create("deploy", user="ci", expires="30d").token
        Client(token=secret).start("etl_daily")

    A token may do what its user may do at the time of each request.
    """

    def __init__(self, transport: Transport) -> None:
        self._api = Documents(transport)

    def create(
        self,
        name: str,
        *,
        user: str | None = None,
        expires: str | float | timedelta = "90d",
        role: str | None = None,
        pattern: str | None = None,
        only: str | Sequence[str] = (),
    ) -> NewApiToken:
        """Creates a token that may do what its user may do. This needs a login or the node's token.

        `user`: by default you. Only admins can name another one.
        `expires`: how long it lasts, as seconds or a text such as "30d". A year at most.
        `role`, `pattern`: the highest role that it has, and the names to which it is limited.
        `only`: the only operation IDs that it may use, such as "startRun"."""
        body = {
            "name": name, "user": user, "expires_in": _seconds(expires), "role": role,
            "pattern": pattern, "operations": [only] if isinstance(only, str) else [*only],
        }  # fmt: skip
        return self._api.post("/tokens", NewApiToken, body, idempotent=False)

    def list(self, user: str | None = None, *, all: bool = False) -> builtins.list[ApiTokenInfo]:
        """Returns tokens, logins and invitations. `all` includes those that ended recently."""
        query = {"user": user, "all": "true" if all else None}
        return self._api.items("/tokens", ApiTokenInfo, query)

    def revoke(self, token: str, user: str | None = None) -> ApiTokenInfo:
        """Revokes a token by its ID, name or secret, or a login or invitation by its ID. `user`
        chooses among tokens of several users that have this name."""
        path = f"/tokens/{segment(without_secret(token))}"
        return self._api.delete(path, ApiTokenInfo, {"user": user})

    def renew_node(self, *, dry_run: bool = False) -> Renewal:
        """Replaces the node's token. Each server writes the new one to the file `token` in its data
        folder. `dry_run`: only return the notices about what would change."""
        body = {"dry_run": dry_run}
        return self._api.post("/cluster/token/renew", Renewal, body, idempotent=dry_run)


def without_secret(token: str) -> str:
    """Returns the ID if `token` is a whole token, which must not get into a URL."""
    parts = token.strip().split("_")
    return parts[1] if len(parts) == 3 and parts[0] == "grampus" and len(parts[1]) == 12 else token


def _seconds(expires: str | float | timedelta) -> int:
    try:
        ms = parse_duration(expires.total_seconds() if isinstance(expires, timedelta) else expires)
    except ValueError:
        ms = 0
    if not 0 < ms <= MAX_TOKEN_LIFE_MS:
        text, allowed = "not a lifetime of a token", "a duration such as 12h or 90d, up to 366d"
        raise InvalidInput([Problem(text, field="expires", found=repr(expires), allowed=allowed)])
    return math.ceil(ms / 1000)
