"""What a gateway knows of users: their logins and grants.

It has the hashes of cookies, and nothing of the other halves of logins or of tokens. So an attacker
who takes over a gateway can use the API only with the tokens that programs send to it.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import accumulate
from urllib.parse import quote

from msgspec import Struct

from grampus.domain.access.people import LOGIN_KINDS
from grampus.domain.access.roles import Grant, Role
from grampus.domain.access.table import AccessTable

#: Maximum length of the value of `Grampus-Groups`. Many servers refuse a longer header line.
MAX_GROUPS_BYTES = 8000


class Member(Struct, frozen=True, array_like=True):
    grants: tuple[Grant, ...]
    #: The value of `Grampus-Groups`.
    groups: str = ""


class Login(Struct, frozen=True, array_like=True):
    user: str
    #: Wall time in ms.
    expires: int
    #: Empty for a login of the CLI, which a gateway knows only because links depend on it.
    cookie_hash: bytes = b""
    #: What narrows the grants of the user.
    role: Role | None = None
    pattern: str | None = None


class Team(Struct, frozen=True):
    #: The users who have a login, by name.
    members: dict[str, Member] = {}
    #: By ID.
    logins: dict[str, Login] = {}


def team_of(table: AccessTable, now: int) -> Team | None:
    """Returns the logins that are valid at the wall time `now`; None if there are no users."""
    if not table.has_users:
        return None
    logins = {
        id: Login(each.person, table.end_of(each), each.cookie_hash, each.role, each.pattern)
        for id, each in table.tokens.items()
        if each.kind in LOGIN_KINDS and not each.operations and table.state_of(each, now) == "valid"
    }
    names = dict.fromkeys(each.user for each in logins.values())
    members = {name: Member(table.grants_of(name), _groups(table, name)) for name in names}
    return Team(members, logins)


def _groups(table: AccessTable, name: str) -> str:
    person = table.people.get(name)
    return groups_text(person.groups if person else ())


def groups_text(groups: Iterable[str]) -> str:
    """Returns the value of `Grampus-Groups`: percent-encoded, and separated by commas."""
    texts = [quote(group, safe="/:@") for group in groups]
    ends = accumulate(len(text) + 1 for text in texts)
    return ",".join(text for text, end in zip(texts, ends, strict=True) if end <= MAX_GROUPS_BYTES)
