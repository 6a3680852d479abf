"""Users and their credentials as the ledger stores them, the rules for names, and the limits."""

from __future__ import annotations

import re
from enum import StrEnum
from shlex import quote

from msgspec import Struct

from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.roles import Role

MAX_USERS, MAX_GROUPS, MAX_GRANTS = 1_000, 200, 20
#: Maximum number of valid tokens and logins of the cluster. One user can have MAX_TOKENS_PER_USER
#: tokens, and as many logins.
MAX_TOKENS, MAX_TOKENS_PER_USER = 10_000, 50
DAY_MS = 86_400_000
#: How long an API token lasts by default and at most, and how long an invitation does.
TOKEN_LIFE_MS, MAX_TOKEN_LIFE_MS, INVITATION_LIFE_MS = 90 * DAY_MS, 366 * DAY_MS, DAY_MS
#: How long the tokens of a user of the identity provider work after their last login.
PROVIDER_GRACE_MS = 7 * DAY_MS
#: How long the login of such a user's browser lasts.
PROVIDER_LOGIN_MS = DAY_MS // 2
#: How many of a user's groups are stored. Those that have a role come first.
MAX_GROUPS_PER_USER = 300

#: In a grant, this prefix marks a group of the identity provider: `group:/data/etl`.
GROUP = "group:"
#: Names that stories and the audit log use for others than users.
RESERVED_NAMES = frozenset({NODE_USER, "schedule", "system", "task"})
USER_NAME = r"[a-z0-9_][a-z0-9_.@-]{0,63}"
USER_NAME_FORMAT = "up to 64 lowercase letters, digits and the characters _ . @ -"
MAX_GROUP_NAME = 256


def check_user_name(name: str) -> str:
    """Returns why a new user cannot have this name, or ""."""
    if name in RESERVED_NAMES:
        return f"the name {name} is reserved: choose another one"
    return "" if re.fullmatch(USER_NAME, name) else f"a user name has {USER_NAME_FORMAT}"


def explain_hold(who: str) -> str:
    """Returns the refusal for a user, `group:NAME` or `hook/NAME` that is held after a restore."""
    return (
        f"this cluster was restored, and {who} is held until an admin has checked their access. Ask"
        f" one to run, with the node's token: grampus cluster held release {quote(who)}"
    )


def is_group(who: str) -> bool:
    """Returns True if `who` is `group:` with a valid name."""
    name = who.removeprefix(GROUP)
    return name != who and 0 < len(name) <= MAX_GROUP_NAME and name.isprintable()


class Person(Struct, frozen=True, array_like=True):
    """A user. Users are never deleted, so a name always means the same person."""

    name: str
    #: Changes whenever the rights of the user or of one of their groups change.
    stamp: int
    created: int
    #: False for the user of a program, which has only tokens.
    can_login: bool = True
    has_password: bool = False
    #: The identity at the OpenID Connect provider, or "".
    issuer: str = ""
    subject: str = ""
    #: The groups that the provider named at the last login, without the prefix `group:`.
    groups: tuple[str, ...] = ()
    last_login: int | None = None
    disabled: bool = False


class TokenKind(StrEnum):
    TOKEN = "token"
    BROWSER = "browser"
    CLI = "cli"
    #: Gives one login, or one new password. Neither opens the API.
    CODE = "code"
    INVITATION = "invitation"


LOGIN_KINDS = (TokenKind.BROWSER, TokenKind.CLI)
#: The only "operation" of an editor's token. The API has none of this name, so servers of every
#: release refuse the token there.
FOR_EDITORS = "workbench"


class ApiToken(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A token, login, code or invitation. It holds only the hashes of the secrets."""

    id: str
    #: The name of a user, or NODE_USER for a login or code that was made with the node's token.
    person: str
    kind: TokenKind
    #: SHA-256 of the secret. For a browser, that is the half in the header.
    hash: bytes
    created: int
    expires: int
    #: For a browser: SHA-256 of the half in the cookie. For a code: of the value that has to come
    #: with it, if any.
    cookie_hash: bytes = b""
    #: What narrows the rights of the user.
    role: Role | None = None
    pattern: str | None = None
    operations: tuple[str, ...] = ()
    #: The name of a token; for others, a description.
    label: str = ""
    #: When it was revoked or used up, and by whom.
    ended: int | None = None
    ended_by: str = ""
