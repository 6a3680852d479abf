"""Commands about users, grants and tokens. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from grampus.domain.access.people import ApiToken
from grampus.domain.access.roles import Grant, Role
from grampus.ledger.commands import Command


class _Command(Command, frozen=True):
    at: int


class AddPerson(_Command, frozen=True, tag="add-person"):
    """Adds a user with their first grants. With `issuer` and `subject`, they are that identity of
    the provider. Answer: "added"."""

    name: str
    grants: tuple[Grant, ...] = ()
    can_login: bool = True
    issuer: str = ""
    subject: str = ""


class DisablePerson(_Command, frozen=True, tag="disable-person"):
    """Disables a user, which revokes all their tokens and logins, or enables them again. Answer:
    the number of those that were revoked."""

    name: str
    disabled: bool


class GrantRole(_Command, frozen=True, tag="grant-role"):
    """Gives a user or `group:NAME` a role on a pattern, in place of their previous role on that
    pattern. Answer: the previous role, or ""."""

    who: str
    grant: Grant


class RevokeRole(_Command, frozen=True, tag="revoke-role"):
    """Removes the grants of a user or group that have this role and this pattern; None matches any.
    Answer: their number."""

    who: str
    role: Role | None
    pattern: str | None


class CreateApiToken(_Command, frozen=True, tag="create-api-token"):
    """Stores a token, login, code or invitation. An invitation replaces earlier ones of its user.
    Answer: "created"."""

    token: ApiToken
    #: Refuses with `stale-stamp` unless the user has this stamp. A new password changes the stamp,
    #: so a login cannot be stored after the password that it was checked with has been replaced.
    if_stamp: int | None = None


class RevokeApiToken(_Command, frozen=True, tag="revoke-api-token"):
    """Ends a token, login, code or invitation. Answer: False if it had ended before."""

    id: str


class RenewNodeToken(_Command, frozen=True, tag="renew-node-token"):
    """Replaces the node's token by the one with the next number, and ends the logins that were made
    with it. Answer: `number`."""

    number: int


class ForgetAccess(_Command, frozen=True, tag="forget-access"):
    """Deletes tokens that ended long ago, and old rows of the audit log. Answer: True if more are
    left to delete."""
