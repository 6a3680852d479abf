"""Tells the holder of a token or login why it does not work, and what to do."""

from __future__ import annotations

from grampus.api.schemas.base import time_text
from grampus.domain.access.people import (
    DAY_MS,
    FOR_EDITORS,
    PROVIDER_GRACE_MS,
    ApiToken,
    TokenKind,
    explain_hold,
)
from grampus.domain.access.table import AccessTable

LOGIN_ENDED = (
    "the login has ended, or the browser has sent no cookie: run `grampus console`, or log in with"
    " the API token"
)
UNKNOWN_TOKEN = (
    "this cluster does not know the token: it belongs to another cluster, is mistyped, or ended"
    " long ago. Use another token, or run `grampus login`"
)
NOT_FOR_THE_API = "this is an invitation, a code or a part of a browser's login, not a token"
NO_LEADER = (
    "this server has had no leader for more than 10 minutes, so it cannot tell whether your token"
    " is still valid: ask another server, or use the node's token"
)


def explain_invalid(table: AccessTable, token: ApiToken, state: str) -> str:
    """Returns the message for a token whose `AccessTable.state_of` is not `valid`."""
    name = token.person
    if (person := table.people.get(name)) is not None and person.disabled:
        return f"the user {name} is disabled: ask an admin"
    if state == "held":
        return explain_hold(name)
    if state == "resting":
        days = PROVIDER_GRACE_MS // DAY_MS
        return f"{name} has not logged in for {days} days: the token works again after a login"
    what, fix = f"the login of {name}", "log in again"
    if token.kind is TokenKind.TOKEN:
        command = "workbench --editor" if FOR_EDITORS in token.operations else "token create"
        what, fix = f"the token {token.label} of {name}", f"get a new one with `grampus {command}`"
    elif token.kind is TokenKind.CLI:
        fix = "run `grampus login`"
    if token.ended is None:
        return f"{what} expired at {_time(token.expires)}: {fix}"
    verb = "revoked" if token.kind is TokenKind.TOKEN else "ended"
    return f"{what} was {verb} by {token.ended_by} at {_time(token.ended)}: {fix}"


def _time(ms: int) -> str:
    return f"{time_text(ms)[:16].replace('T', ' ')} UTC"
