"""Manages users and their roles. See `Client().users`."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from grampus.errors import UsageError
from grampus.http_client.transport import Transport
from grampus.sdk.access.answers import AddedUser, Grants, Invitation, UserInfo, UserListing
from grampus.sdk.http.documents import Documents
from grampus.sdk.http.naming import segment


class Users:
    """The users of a cluster. Only admins can use this.

        client.users.add("anna", "author", "etl_*")
        client.users.grant("anna", "viewer", "*")

    The roles are "guest", "viewer", "operator", "author" and "admin". Each includes those before
    it. A pattern is a name, the beginning of names such as "etl_*", or "*".
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._api = Documents(transport)

    def add(
        self,
        name: str,
        role: str | None = None,
        patterns: str | Sequence[str] = "*",
        *,
        login: bool = True,
        issuer: str = "",
        subject: str = "",
        dry_run: bool = False,
    ) -> AddedUser:
        """Adds a user who has `role` on `patterns`. The first user turns on logins and roles for
        the whole cluster, which cannot be undone. To log in, the user needs a link from `invite`.

        `login`: False for the user of a program, who has only tokens.
        `issuer`, `subject`: their identity at the OpenID Connect provider.
        `dry_run`: only return the notices about what would change."""
        listed = [patterns] if isinstance(patterns, str) else patterns
        if role is None and patterns != "*":
            raise UsageError("a pattern needs a role")
        body = {
            "name": name, "login": login, "issuer": issuer, "subject": subject, "dry_run": dry_run,
            "grants": [{"role": role, "pattern": each} for each in listed if role is not None],
        }  # fmt: skip
        return self._api.post("/users", AddedUser, body, idempotent=dry_run)

    def invite(self, name: str) -> Invitation:
        """Returns a link at which a user chooses a new password or single sign-on. It works once,
        for 24 hours, and replaces their earlier ones."""
        made = self._api.post(f"/users/{segment(name)}/invitation", Invitation)
        return replace(made, url=made.url or self._transport.urls[0])

    def list(self) -> UserListing:
        """Returns all users by name, and the groups that have a role."""
        return self._api.get("/users", UserListing)

    def show(self, name: str) -> UserInfo:
        """Returns a user. Raises NotFound."""
        return self._api.get(f"/users/{segment(name)}", UserInfo)

    def grant(self, who: str, role: str, pattern: str = "*", *, dry_run: bool = False) -> Grants:
        """Gives a user or "group:NAME" a role, in place of their previous role on this pattern."""
        body = {"who": who, "role": role, "pattern": pattern, "dry_run": dry_run}
        return self._api.post("/grants", Grants, body)

    def revoke(self, who: str, role: str | None = None, pattern: str | None = None) -> Grants:
        """Removes the grants that have this role and exactly this pattern; None matches any. Raises
        NotFound if there is none."""
        query = {"who": who, "role": role, "pattern": pattern}
        return self._api.delete("/grants", Grants, query, idempotent=False)

    def disable(self, name: str) -> UserInfo:
        """Disables a user, and ends their tokens, logins, jobs and open invitations."""
        return self._api.post(f"/users/{segment(name)}/disable", UserInfo)

    def enable(self, name: str) -> UserInfo:
        """Enables a user again. They get their grants back, but not their tokens."""
        return self._api.post(f"/users/{segment(name)}/enable", UserInfo)
