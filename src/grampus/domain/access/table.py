"""All users, grants and tokens at one moment. A server derives the callers of requests from it."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.access.caller import NODE_USER, Caller, CallerKind
from grampus.domain.access.people import GROUP, PROVIDER_GRACE_MS, ApiToken, Person
from grampus.domain.access.roles import ADMIN, EVERYTHING, Grant, narrow


class AccessTable(Struct, frozen=True, kw_only=True):
    #: The revision of the last change of anything in this table.
    revision: int = 0
    #: True once a user was added or a group has got a role. It never becomes False again.
    has_users: bool = False
    #: How often the node's token was renewed.
    node_token: int = 0
    people: dict[str, Person] = {}
    #: By the name of a user, or by `group:NAME`.
    grants: dict[str, tuple[Grant, ...]] = {}
    #: By ID, including those that have ended recently.
    tokens: dict[str, ApiToken] = {}
    #: The users and groups that wait for an admin's release after a restore.
    held: frozenset[str] = frozenset()
    #: See `key_teams.teams_of`.
    teams: tuple[str, ...] = ()

    def grants_of(self, name: str) -> tuple[Grant, ...]:
        """Returns the grants of a user and of their groups; none for a disabled or unknown user."""
        if name == NODE_USER:
            return (ADMIN,)
        person = self.people.get(name)
        if person is None or person.disabled:
            return ()
        holders = (name, *(GROUP + group for group in person.groups))
        return tuple(dict.fromkeys(g for who in holders for g in self.grants.get(who, ())))

    def caller_for(self, name: str, kind: CallerKind) -> Caller:
        """Returns a caller with all rights of a user, for credentials that are not in the table."""
        person = self.people.get(name)
        return Caller(
            kind=kind, name=name, user=name, home=name, grants=self.grants_of(name),
            groups=person.groups if person else (), stamp=person.stamp if person else 0,
            teams=self.teams, account=name if self.has_users else "",
        )  # fmt: skip

    def caller_of(self, token: ApiToken) -> Caller:
        """Returns the caller who has a token or login. Check its secret and `state_of` first."""
        person = self.people.get(token.person)
        return Caller(
            kind=CallerKind(token.kind), name=token.person, user=token.person, token=token.id,
            grants=narrow(self.grants_of(token.person), token.role, token.pattern),
            groups=person.groups if person else (), stamp=person.stamp if person else 0,
            operations=frozenset(token.operations), expires=self.end_of(token),
            # A token that is limited to some names does not open the home of its user.
            home=token.person if token.pattern in (None, EVERYTHING) else "",
            teams=self.teams, account=token.person if self.has_users else "",
        )  # fmt: skip

    def end_of(self, token: ApiToken) -> int:
        """Returns the wall time in ms at which a token stops working, unless its user logs in."""
        due = self.login_due(token.person)
        return token.expires if due is None else min(token.expires, due)

    def login_due(self, name: str) -> int | None:
        """Returns the wall time in ms from which nothing acts for a user of the provider until
        they log in again; None for other users."""
        person = self.people.get(name)
        if person is None or not person.issuer:
            return None
        return (person.last_login or person.created) + PROVIDER_GRACE_MS

    def state_of(self, token: ApiToken, now: int) -> str:
        """Returns `valid`, or why a token does not work: `revoked` (also for a used code),
        `expired`, `disabled` or `held` (its user is), `resting` (its user has to log in at the
        provider)."""
        if token.ended is not None:
            return "revoked"
        if token.expires <= now:
            return "expired"
        person = self.people.get(token.person)
        if person is not None and person.disabled:
            return "disabled"
        if token.person in self.held:
            return "held"
        return "resting" if self.end_of(token) <= now else "valid"
