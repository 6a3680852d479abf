"""Identifies the user who sends a request, by cookie or token.

A browser has the cookie of the web console, which opens everything, or a cookie from `/login` for
each service whose link it has opened. Both are checked with derived keys, so no server has to be
asked, and logins work without a majority. A program has the token of one service. The table of
endpoints contains the number of its valid token. A program can also send the token of a user or a
task, which only the server can check (`token_holders.py`).

Once there are users, the console's cookie has to belong to a login of the `Team`. The cookie of a
service names the login with which its link was made, and ends with it.

Browsers also send cookies with requests from pages at other ports of the same host. So with a
cookie, a request that may change something and each WebSocket also need the `Origin` of the
gateway. This module does no I/O.
"""

from __future__ import annotations

import hmac
import re
from collections.abc import Iterable
from typing import NamedTuple

from msgspec import Struct

from grampus.auth.endpoints import is_service_token, read_attempt_credential
from grampus.auth.kernel_pages import KERNEL_PAGE
from grampus.auth.login import (
    LOGIN_LIFE_MS,
    make_service_cookie,
    read_cookie,
    read_service_cookie,
    workbench_page_key,
)
from grampus.auth.tickets import OF_NODE, OF_SERVICE, link_scope
from grampus.auth.tokens import is_same_hash, read_secret
from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.roles import ADMIN, EVERYTHING, Grant, Role, narrow, overlap, role_on
from grampus.domain.service import OPENED_PORT, WORKBENCH, service_path
from grampus.gateway.core.forwarded import bare_host
from grampus.gateway.core.token_holders import REFRESH_MS, Holder
from grampus.gateway.core.visitors.site import Site

#: Prefix of the names of all cookies of Grampus, also of other clusters on this host.
COOKIE_PREFIX = "grampus-"
#: Browsers let no other host set a cookie with this prefix. They accept it only with TLS.
HOST_ONLY = "__Host-"
#: Time for which valid credentials are cached, in ms, and their maximum number.
KEPT_MS = 10_000
MAX_KEPT = 4096
#: Limit of the services for which one browser has cookies. It sends all of them with each request,
#: and proxies refuse a header of more than 8 KiB.
MAX_SERVICE_COOKIES = 32
_OWN = (COOKIE_PREFIX, HOST_ONLY + COOKIE_PREFIX)
_READS = frozenset({"GET", "HEAD", "OPTIONS"})
_NAME = re.compile(r"[A-Za-z0-9_.-]+\Z")


class Keys(Struct, frozen=True):
    """The keys that the gateway gets. They are derived from secrets of the cluster, and none of
    them gives access to the API."""

    #: Id of the cluster.
    cluster: str
    #: See `auth.endpoints.endpoint_key`.
    endpoints: bytes
    #: See `auth.login.console_cookie_key` and `gateway_cookie_key`.
    console: bytes
    gateway: bytes


class Caller(NamedTuple):
    """The user who sends a request."""

    user: str
    #: Identifies the browser; "" for a program.
    login: str = ""
    #: The only service that the credentials open; None if they open all.
    service: str | None = None
    #: None until there are users.
    grants: tuple[Grant, ...] | None = None
    #: The value of `Grampus-Groups`.
    groups: str = ""
    #: The ID of the login in the ledger, or what stands for it in a ticket.
    source: str = ""
    #: Wall time in ms at which that login ends; None if it does not.
    expires: int | None = None
    #: The token of a user or a task, if they have sent one, and the patterns that it cannot reach.
    token: str = ""
    barred: tuple[str, ...] = ()

    @classmethod
    def of(cls, holder: Holder, token: str) -> Caller:
        return cls(
            holder.user, grants=holder.grants, groups=holder.groups, token=token,
            barred=holder.barred, service=WORKBENCH if holder.editor else None,
            source=holder.editor,
        )  # fmt: skip

    @property
    def is_editor(self) -> bool:
        return bool(self.token) and self.service == WORKBENCH

    def role(self, service: str) -> Role | None:
        """Returns the role on a service. For the Workbench, it is the highest on any name."""
        return role_on(self.grants or (), None if service == WORKBENCH else service)

    def may_open(self, service: str) -> bool:
        if service.startswith(OPENED_PORT):
            return (
                self.service == service
            )  # Nobody finds it in a list. See `admission.refuse_port`.
        if self.service not in (None, service):
            return False
        if self.token and not self.is_editor and is_private(service):
            return False
        if any(overlap(pattern, service) for pattern in self.barred):
            return False
        if self.grants is None:
            return True
        role = self.role(service)
        return role is not None and (service != WORKBENCH or role.includes(Role.VIEWER))

    def kept_for(self, now: int) -> int:
        """Returns for how many ms from the wall time `now` the credentials need no new check."""
        if self.token:
            return REFRESH_MS
        return KEPT_MS if self.expires is None else min(KEPT_MS, self.expires - now)


class Denial(NamedTuple):
    """The reason why a request is refused; "" if it has no credentials."""

    reason: str


class OwnToken(NamedTuple):
    """The token of a user or a task, which the server has to check."""

    text: str


def is_private(service: str) -> bool:
    """Returns True for the Workbench and opened ports, which run code as their visitor."""
    return "." in service or service.startswith(OPENED_PORT)


NO_LOGIN = Denial("")
BAD_TOKEN = Denial("the token is not this service's current token")
USER_TOKEN = Denial("the token of a user or a task opens neither notebooks nor the ports of tasks")
NOT_FOR_EDITORS = Denial(f"{USER_TOKEN.reason}. For an editor, run `grampus workbench --editor`")
EDITOR_TOKEN = Denial("an editor's token opens only the Workbench")
OTHER_SERVICE = Denial(
    "a link opens only its own service, and this browser has no login for this page"
)
FOREIGN = Denial("the request comes from a page of another address, which may not use your login")


class CredentialChecker:
    def __init__(self, keys: Keys) -> None:
        self._keys = keys
        self._site = Site()
        #: The name of a service follows it in the name of its cookie.
        self._service_cookie = f"{COOKIE_PREFIX}{keys.cluster}-"
        self._console_cookie = f"{COOKIE_PREFIX}{keys.cluster}"
        #: Valid logins by service and cookie header, with the end of their time in the cache in
        #: wall ms.
        self._logins: dict[tuple[str, str, bool], tuple[Caller, int]] = {}
        #: Valid tokens as (service, number, token), with the end of their time in the cache in wall
        #: ms.
        self._tokens: dict[tuple[str, int | None, str], int] = {}

    def replace(self, site: Site) -> None:
        """Replaces what is known of users, and forgets all logins that were checked."""
        self._site = site
        self._logins.clear()

    def identify(
        self,
        service: str,
        number: int | None,
        authorization: str,
        cookies: str,
        now: int,
        is_secure: bool = False,
    ) -> Caller | OwnToken | Denial:
        """Returns the user, or why the request is refused. `number` is that of the service's valid
        token; None if no endpoint of the service answers. `now` is the wall time in ms."""
        scheme, _, token = authorization.partition(" ")
        token = token.strip()
        # Jupyter's clients use the scheme `token`.
        has_token = scheme.lower() in ("bearer", "token")
        if has_token and self._is_known_token(service, number, token, now):
            return self._without_login(service, "", OF_SERVICE)
        if cookies and (caller := self._find_login(service, cookies, now, is_secure)):
            return caller
        if has_token and self.is_own_token(token):
            return USER_TOKEN if service.startswith(OPENED_PORT) else OwnToken(token)
        if authorization:
            return BAD_TOKEN
        has_other = any(name != self._service_cookie + service for name in self._links(cookies))
        return OTHER_SERVICE if has_other else NO_LOGIN

    def is_own_token(self, text: str) -> bool:
        """Returns True if the text has the form of a user's token, or is a task's credential."""
        return bool(read_secret(text) or read_attempt_credential(self._keys.endpoints, text))

    def log_in(
        self,
        service: str,
        cookies: str,
        now: int,
        random: bytes,
        *,
        is_secure: bool,
        source: str = "",
    ) -> list[str]:
        """Returns the values of `Set-Cookie` that log a browser in to one service, and that delete
        its oldest logins if it has too many. `cookies` is the header that it has sent. `source`
        is the ID of the login with which the link was made; "" for the node's token."""
        name = self._cookie_of(service, is_secure)
        source = source or ("" if self._site.team is None else OF_NODE)
        value = make_service_cookie(self._keys.gateway, link_scope(service, source), now, random)
        value = f"{source}~{value}" if source else value
        # With `Strict`, a link that is clicked in a chat or in webmail would arrive without the
        # cookie. `check_origin` protects requests that change something.
        same_site = "Strict" if service == WORKBENCH else "Lax"
        # The key limits the cookie to its service. A narrower path would hide it from `/login` and
        # `/v2/models`, and from no script or process.
        # A kernel's page needs neither, and its cookie must not push out the Workbench's.
        is_page = service.startswith(KERNEL_PAGE)
        path = service_path(service) if is_page else "/"
        flags = f"Path={path}; HttpOnly; SameSite={same_site}{'; Secure' if is_secure else ''}"
        # Browsers send the oldest cookie first.
        others = [each for each in self._links(cookies) if each != name and not is_page]
        return [
            *(f"{each}=; Max-Age=0; {flags}" for each in others[: 1 - MAX_SERVICE_COOKIES]),
            f"{name}={value}; Max-Age={LOGIN_LIFE_MS // 1000}; {flags}",
        ]

    def page_lines(self, authorization: str) -> bytes:
        """Returns the header lines that tell the Workbench the key of its page, and whether the
        request of a browser has it (see `workbench.page_key`)."""
        key = workbench_page_key(self._keys.gateway).encode()
        has_it = hmac.compare_digest(authorization.encode("latin-1"), b"token " + key)
        return b"Grampus-Page-Key: %b\r\n%b" % (key, b"Grampus-Page: yes\r\n" if has_it else b"")

    def _links(self, cookies: str) -> list[str]:
        """Returns the names of the cookies of services in a header, valid or not."""
        names = (name for name, _ in parse_cookies(cookies))
        return [n for n in names if n.startswith(self._service_cookie) and _NAME.match(n)]

    def _is_known_token(self, service: str, number: int | None, text: str, now: int) -> bool:
        key = service, number, text
        if self._tokens.get(key, 0) > now:
            return True
        if not self._is_token(service, number, text):
            return False
        if len(self._tokens) >= MAX_KEPT:
            self._tokens.clear()
        self._tokens[key] = now + KEPT_MS
        return True

    def _is_token(self, service: str, number: int | None, text: str) -> bool:
        if number is None:
            # Without an endpoint the number of the valid token is unknown. Then each token that was
            # ever valid is accepted, because the request only learns that the service does not
            # answer.
            given = text[len(service) + 1 :].partition(".")[0]
            number = int(given) if given.isascii() and given.isdigit() and len(given) < 10 else 0
        return is_service_token(self._keys.endpoints, service, number, text)

    def _cookie_of(self, service: str, is_secure: bool) -> str:
        is_host_only = is_secure and self._site.has_own_host(service)
        return f"{HOST_ONLY * is_host_only}{self._service_cookie}{service}"

    def _find_login(self, service: str, cookies: str, now: int, is_secure: bool) -> Caller | None:
        key = service, cookies, is_secure
        caller, until = self._logins.get(key, (None, 0))
        if until > now:
            return caller
        caller = self._read_login(service, cookies, now, is_secure)
        if caller is not None:
            if len(self._logins) >= MAX_KEPT:
                self._logins.clear()
            self._logins[key] = caller, now + caller.kept_for(now)
        return caller

    def _read_login(self, service: str, cookies: str, now: int, is_secure: bool) -> Caller | None:
        found: list[Caller | None] = []
        own = self._cookie_of(service, is_secure)
        needs_own = self._site.has_own_host(service) or service.startswith(KERNEL_PAGE)
        for name, value in parse_cookies(cookies):
            if name == self._console_cookie and not needs_own:
                found.append(self._read_console_cookie(value, now))
            elif name == own:
                found.append(self._read_service_cookie(service, value, now))
        callers = [each for each in found if each is not None]
        # A page at any port of the host can add a second cookie of the same name. Its visitor would
        # then work in the page owner's login, whose kernels can send scripts to this origin.
        if len({(each.service, each.user) for each in callers}) > len(
            {each.service for each in callers}
        ):
            return None
        if self._site.team is not None:
            # Otherwise a link that somebody else has made would replace the user's own login.
            callers.sort(key=lambda each: (not each.may_open(service), each.service is not None))
        return next(iter(callers), None)

    def _read_console_cookie(self, value: str, now: int) -> Caller | None:
        if (team := self._site.team) is None:
            login = read_cookie(self._keys.console, value, now)
            return Caller(NODE_USER, login) if login else None
        secret = read_secret(value)
        if secret is None or (known := team.logins.get(secret.id)) is None:
            return None
        is_right = is_same_hash(secret.hash, known.cookie_hash)
        return self._with_login(None, secret.id, secret.id, now) if is_right else None

    def _read_service_cookie(self, service: str, value: str, now: int) -> Caller | None:
        source, _, signed = value.rpartition("~")
        login = read_service_cookie(self._keys.gateway, link_scope(service, source), signed, now)
        if login is None or bool(source) is (self._site.team is None):
            return None
        if source in ("", OF_NODE):
            return self._without_login(service, login, OF_NODE)
        return self._with_login(service, login, source, now)

    def _with_login(self, service: str | None, login: str, source: str, now: int) -> Caller | None:
        team = self._site.team
        if team is None or (known := team.logins.get(source)) is None or known.expires <= now:
            return None
        member = team.members[known.user]
        grants = narrow(member.grants, known.role, known.pattern)
        return Caller(known.user, login, service, grants, member.groups, source, known.expires)

    def _without_login(self, service: str, login: str, source: str) -> Caller:
        """Returns the caller who has the token of a service, or a link of the node's token."""
        if self._site.team is None:
            return Caller(NODE_USER, login, service)
        grant = Grant(Role.GUEST, EVERYTHING)
        if service == WORKBENCH:
            grant = ADMIN if source == OF_NODE else Grant(Role.AUTHOR, EVERYTHING)
        return Caller(NODE_USER, login, service, (grant,), source=source)


def check_origin(method: str, upgrades: bool, origin: str, hosts: Iterable[str]) -> Denial | None:
    """Returns why a request with a cookie is refused, or None. `origin` is the header, and `hosts`
    are those of the gateway. Schemes are not compared, because a proxy in front may add TLS."""
    if method in _READS and not upgrades:
        return None
    scheme, _, where = origin.lower().partition("://")
    if scheme in ("http", "https") and where and bare_host(where) in map(bare_host, hosts):
        return None
    return FOREIGN


def parse_cookies(header: str) -> Iterable[tuple[str, str]]:
    for part in header.split(";"):
        name, _, value = part.partition("=")
        yield name.strip(), value.strip()


def without_own_cookies(header: str) -> str:
    """Returns the header `Cookie` without the cookies of Grampus, also of other clusters, because a
    service runs the code of any user. Returns "" if no cookie is left."""
    if COOKIE_PREFIX not in header:
        return header
    kept = [p.strip() for p in header.split(";") if not p.strip().startswith(_OWN)]
    return "; ".join(each for each in kept if each)
