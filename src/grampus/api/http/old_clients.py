"""Recognizes the clients of Grampus that are older than the previous release."""

from __future__ import annotations

from starlette.types import Scope

from grampus.api.headers import header_of
from grampus.domain.definition.version import OLDEST_RELEASE

#: The previous release sends `User-Agent: grampus/15`.
OLDEST_CLIENT = 15
TOO_OLD = (
    f"this client is from before Grampus {OLDEST_RELEASE}: install the release of the servers here"
)


def is_too_old(scope: Scope) -> bool:
    """Returns False for all other programs, such as curl."""
    name, _, number = header_of(scope, b"user-agent").partition("/")
    if name != "grampus":
        return False
    if number:
        return number in map(str, range(OLDEST_CLIENT))
    # Clients before 0.3 have no number. Nor have `http` tasks, which accept compression, and
    # alerts, which name no run and author.
    names_sender = header_of(scope, b"grampus-run") and header_of(scope, b"grampus-author")
    return bool(names_sender) and header_of(scope, b"accept-encoding") == "identity"
