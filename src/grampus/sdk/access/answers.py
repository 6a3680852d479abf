"""Defines the answers about users, tokens and the audit log."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class GrantInfo(Struct, frozen=True, kw_only=True):
    """A role on all names that match a pattern."""

    role: str
    pattern: str = "*"

    def __str__(self) -> str:
        return self.role if self.role == "admin" else f"{self.role} for {self.pattern}"


class OwnedInfo(Struct, frozen=True, kw_only=True):
    """A "job", "invitation", "token" or "webhook" that a user has started or issued.

    `name`: the workflow of a job, or the name of a token or webhook.
    `user`: whom a token or invitation is for.
    """

    kind: str
    id: str
    name: str
    user: str


class UserInfo(Struct, frozen=True, kw_only=True):
    """A user.

    `grants`: their own, without those of their `groups`.
    `login`: "password", "oidc", "invited", "not-invited", or "none" if they have only tokens.
    `owned`: what they have started or issued that still runs or works. Empty in lists of users.
    `ended`: what `users.disable` has just ended.
    """

    name: str
    grants: tuple[GrantInfo, ...]
    groups: tuple[str, ...]
    login: str
    last_login: datetime | None
    disabled: bool
    created: datetime
    owned: tuple[OwnedInfo, ...] = ()
    ended: tuple[OwnedInfo, ...] = ()


class GroupInfo(Struct, frozen=True, kw_only=True):
    """A group of the identity provider that has a role. Its name begins with `group:`."""

    name: str
    grants: tuple[GrantInfo, ...]


class UserListing(Struct, frozen=True, kw_only=True):
    """All users and groups. `warnings`: where roles do not protect in this cluster."""

    items: tuple[UserInfo, ...]
    groups: tuple[GroupInfo, ...]
    warnings: tuple[str, ...]


class AddedUser(Struct, frozen=True, kw_only=True):
    """A new user. `notices`: what changes in the cluster because of them."""

    user: UserInfo
    notices: tuple[str, ...]


class Invitation(Struct, frozen=True, kw_only=True):
    """A secret with which a user chooses a password or single sign-on, once. Send them `link`.

    `url`: the address of the web console."""

    user: str
    invitation: str
    url: str | None
    expires: datetime

    @property
    def link(self) -> str:
        return f"{self.url}/#invitation={self.invitation}"


class Grants(Struct, frozen=True, kw_only=True):
    """All grants of a user or group. `notices`: what changes in the cluster with the first one."""

    who: str
    grants: tuple[GrantInfo, ...]
    notices: tuple[str, ...]


class Me(Struct, frozen=True, kw_only=True):
    """Who the server takes you for.

    `kind`: your credential: "node", "token", "cli", "task" or "kernel".
    `grants`: what it may do now. `operations`: the only ones that it may use; empty for all.
    `has_users`: False until the first user is added to the cluster.
    """

    name: str
    kind: str
    has_users: bool
    is_admin: bool
    grants: tuple[GrantInfo, ...]
    groups: tuple[str, ...]
    operations: tuple[str, ...]
    token: str
    token_name: str
    expires: datetime | None


class ApiTokenInfo(Struct, frozen=True, kw_only=True):
    """A token, login or invitation, without its secret.

    `kind`: "token", "browser", "cli" or "invitation".
    `state`: "valid", "expired", "revoked", "disabled", "held" after a restore, or "resting" until
    its user logs in again.
    `role`, `pattern`, `operations`: its own limits. `grants`: what it may do now.
    """

    id: str
    name: str
    user: str
    kind: str
    state: str
    role: str | None
    pattern: str | None
    operations: tuple[str, ...]
    grants: tuple[GrantInfo, ...]
    created: datetime
    expires: datetime


class NewApiToken(ApiTokenInfo, frozen=True, kw_only=True):
    """A new token. `token` is its secret, which the server does not keep."""

    token: str

    def __repr__(self) -> str:
        return f"NewApiToken(id={self.id!r}, name={self.name!r}, user={self.user!r})"


class Renewal(Struct, frozen=True, kw_only=True):
    """`number`: how often the node's token has been renewed. `notices`: what a renewal changes."""

    number: int
    notices: tuple[str, ...]


class AuditRow(Struct, frozen=True, kw_only=True):
    """`count` equal changes within one hour, from `first` to `last`.

    `token`: the ID of the token or login, or "". `operation`: the operation ID of the HTTP API.
    `outcome`: "ok", or why the change was refused.
    """

    who: str
    token: str
    token_name: str
    operation: str
    target: str
    outcome: str
    first: datetime
    last: datetime
    count: int
