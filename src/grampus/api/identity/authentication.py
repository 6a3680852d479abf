"""Finds out who has sent a request: the holder of the node's token, a user, or an attempt.

A server decides from its own ledger. It waits for a read barrier only before it calls a token
unknown, because another server may just have created it. A token that was just revoked elsewhere is
stopped later: a write when it is applied, a read before its answer (`on_behalf.py`).
"""

from __future__ import annotations

import logging
from collections.abc import Iterator

from msgspec.structs import replace
from starlette.datastructures import Headers
from starlette.types import Scope

from grampus.api.attempt_credentials import AttemptCredentials
from grampus.api.backend import Backend
from grampus.api.directory import Directory
from grampus.api.headers import header_of
from grampus.api.identity.messages import (
    LOGIN_ENDED,
    NO_LEADER,
    NOT_FOR_THE_API,
    UNKNOWN_TOKEN,
    explain_invalid,
)
from grampus.api.requests.author import AUTHOR_HEADER, read_author
from grampus.auth.login import OUTAGE_LOGIN, LoginChecker
from grampus.auth.node_token import NodeToken
from grampus.auth.tokens import PREFIX, Secret, is_same_hash, read_secret
from grampus.domain.access.caller import NODE_USER, Caller, node_caller
from grampus.domain.access.people import ApiToken, TokenKind
from grampus.domain.access.table import AccessTable
from grampus.errors import NoQuorum, Overloaded, Unauthorized

log = logging.getLogger("grampus.api")

#: Header with one half of a login. The other half is a cookie.
LOGIN_HEADER = "Grampus-Login"
#: Key in the ASGI scope with `Directory.changes` before the request was first authenticated.
CHANGES = "grampus.changes"
#: How long a server without a leader accepts users by what it knows, in ms.
MAX_UNHEARD_MS = 600_000
#: Maximum number of requests with unknown tokens that wait for a read barrier.
MAX_WAITING = 64
#: Minimum time between two refusals in the server's log, in ms.
LOG_INTERVAL_MS = 1_000


class Authenticator:
    def __init__(
        self,
        backend: Backend,
        directory: Directory,
        token: NodeToken,
        logins: LoginChecker,
        cookie: str,
        token_file: str | None,
    ) -> None:
        """`cookie` is the name of the cookie of a login. Refusals mention the path `token_file`."""
        self._backend = backend
        self._directory = directory
        self._token = token
        self._logins = logins
        self._attempts = AttemptCredentials(token, backend, directory)
        self._cookie = cookie
        self._place = f"; this server's is in {token_file}" if token_file else ""
        #: The callers of the tokens in `_table`, by ID.
        self._callers: dict[str, Caller] = {}
        self._table = AccessTable()
        self._waiting = 0
        self._logged_at, self._not_logged = 0, 0

    async def authenticate(self, scope: Scope) -> Caller:
        """Returns the sender of a request. Raises Unauthorized with the reason, NoQuorum and
        Overloaded."""
        scope.setdefault(CHANGES, self._directory.changes)
        scheme, _, given = header_of(scope, b"authorization").partition(" ")
        given, is_bearer = given.strip(), scheme.lower() == "bearer"
        if is_bearer and (secret := read_secret(given)):
            return await self._user(secret, None, scope)
        headers = Headers(scope=scope)
        # The token is compared even if the scheme is wrong, and in constant time.
        if self._logins.is_token(given) and is_bearer:
            return await self._node(headers)
        if scheme and (caller := await self._attempts.find_caller(scope)) is not None:
            return caller
        if (login := headers.get(LOGIN_HEADER)) is not None:
            cookies = list(self._cookies(headers))
            if secret := read_secret(login):
                return await self._user(secret, cookies, scope)
            is_signed = self._logins.is_login(login, cookies, self._backend.clock.now())
            if is_signed and (
                login.startswith(OUTAGE_LOGIN) or not await self._directory.has_users()
            ):
                return await self._node(headers)
            raise Unauthorized(LOGIN_ENDED)
        raise Unauthorized(self._explain_missing(scheme, given))

    def has_token(self, scope: Scope) -> bool:
        """Returns True if an authenticated request has a user's token or the node's."""
        scheme, _, given = header_of(scope, b"authorization").partition(" ")
        given = given.strip()
        is_token = read_secret(given) is not None or self._logins.is_token(given)
        return is_token and scheme.lower() == "bearer"

    @property
    def epoch(self) -> object:
        """A value that changes with any user, grant or token, the node's included."""
        return self._directory.changes, self._token.number

    def is_current(self, caller: Caller, epoch: object) -> bool:
        """Returns True if a caller who was found in `epoch` needs no new check."""
        return epoch == self.epoch and not self.may_have_expired(caller)

    def may_have_expired(self, caller: Caller) -> bool:
        if caller.expires is None:
            return False
        return caller.expires <= self._backend.clock.now() or self.has_lost_leader()

    def _explain_missing(self, scheme: str, given: str) -> str:
        if not scheme or ((given or scheme).startswith(PREFIX) and scheme.lower() != "bearer"):
            return f"send `Authorization: Bearer <token>`{self._place}"
        if given.startswith(PREFIX):
            return "the token is incomplete or has other characters in it: copy it again"
        renewed = ", which has been renewed" if self._token.number else ""
        return f"the token is not that of this server{renewed}{self._place}"

    async def _node(self, headers: Headers) -> Caller:
        number = self._token.number
        # Once names are verified, one that is not could be taken for a user.
        if await self._directory.has_users():
            return replace(node_caller(), stamp=number, account=NODE_USER)
        name = read_author(headers.get(AUTHOR_HEADER)) or NODE_USER
        run = name.removeprefix("run ") if name.startswith("run ") else ""
        return replace(node_caller(name), stamp=number, run=run)

    async def _user(self, secret: Secret, cookies: list[str] | None, scope: Scope) -> Caller:
        """Returns the caller of a token or, with `cookies`, of a browser's login."""
        # Monitoring has to see a long outage. That route then shows only the servers' own state.
        if self.has_lost_leader() and scope.get("path") != "/metrics":
            raise NoQuorum(NO_LEADER)
        table = await self._directory.table()
        if secret.id not in table.tokens:
            table = await self._newest_table()
        token = table.tokens.get(secret.id)
        if token is None or not is_same_hash(secret.hash, token.hash):
            self.log_refusal(scope, f"unknown token {secret.id}")
            raise Unauthorized(UNKNOWN_TOKEN if cookies is None else LOGIN_ENDED)
        if cookies is None and token.kind not in (TokenKind.TOKEN, TokenKind.CLI):
            raise Unauthorized(NOT_FOR_THE_API)
        if cookies is not None and not any(_is_cookie_of(token, each) for each in cookies):
            raise Unauthorized(LOGIN_ENDED)
        if (state := table.state_of(token, self._backend.clock.now())) != "valid":
            self.log_refusal(scope, f"{state} {token.kind} {token.id} of {token.person}")
            raise Unauthorized(explain_invalid(table, token, state))
        if table is not self._table:
            self._table, self._callers = table, {}
        if token.id not in self._callers:
            self._callers[token.id] = table.caller_of(token)
        return self._callers[token.id]

    def has_lost_leader(self) -> bool:
        """Returns True if this server has been cut off for too long to accept users."""
        return self._backend.unheard() > MAX_UNHEARD_MS

    async def _newest_table(self) -> AccessTable:
        if self._waiting >= MAX_WAITING:
            raise Overloaded(f"{MAX_WAITING} unknown tokens are being checked, which is the limit")
        self._waiting += 1
        try:
            await self._backend.barrier()
        finally:
            self._waiting -= 1
        return await self._directory.table()

    def log_refusal(self, scope: Scope, why: str) -> None:
        """Writes a refusal to the server's log. Strangers must not be able to fill it."""
        now = self._backend.clock.now()
        if 0 <= now - self._logged_at < LOG_INTERVAL_MS:
            self._not_logged += 1
            return
        more = f" (and {self._not_logged} more since the last)" if self._not_logged else ""
        self._logged_at, self._not_logged = now, 0
        host = (scope.get("client") or ("an unknown address",))[0]
        log.warning(
            "refused %s %r from %s: %s%s", scope["method"], scope["path"][:200], host, why, more
        )

    def _cookies(self, headers: Headers) -> Iterator[str]:
        """Yields the values of all cookies with the name for this cluster."""
        for line in headers.getlist("cookie"):
            for cookie in line.split(";"):
                name, _, value = cookie.partition("=")
                if name.strip() == self._cookie:
                    yield value.strip()


def _is_cookie_of(token: ApiToken, cookie: str) -> bool:
    half = read_secret(cookie)
    is_login = half is not None and token.kind is TokenKind.BROWSER and half.id == token.id
    return half is not None and is_login and is_same_hash(half.hash, token.cookie_hash)
