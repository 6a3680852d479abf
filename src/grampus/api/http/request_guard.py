"""Checks host name, credentials, cluster and number of requests before a request reaches the
application.

Rule: no code of the application runs for a rejected request, and the answer does not show whether
the address exists. `identity/authentication.py` checks the credentials.
There is no CORS, so a web page of another origin cannot read answers. The check of `Host` prevents
such a page from reaching a loopback server through its own host name.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from urllib.parse import urlsplit

from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from grampus.api.headers import header_of
from grampus.api.http.old_clients import TOO_OLD, is_too_old
from grampus.api.http.pacing import Pacing
from grampus.api.http.server_list import server_list_header
from grampus.api.identity.authentication import LOGIN_HEADER
from grampus.api.identity.basic_tokens import USE_A_TOKEN, password_in, with_bearer
from grampus.api.problems import address, kind_of, problem
from grampus.api.refused_deliveries import RefusedDeliveries
from grampus.api.stale_header import stale_header
from grampus.api.warning_header import warning_headers
from grampus.auth.tokens import read_secret
from grampus.domain.access.caller import Caller
from grampus.domain.airflow.rest_paths import TOKEN_PATH
from grampus.domain.scalars.loopback import is_local_host
from grampus.errors import GrampusError, Unauthorized

#: Path at which a browser logs in.
LOGIN = "/api/v1/login"
#: Paths that need no credentials, in addition to the files of the console. They show only the
#: health of the server and the description of its API, or belong to a login, whose proof is in the
#: body.
OPEN_PATHS = frozenset(
    {
        "/",
        "/healthz",
        "/readyz",
        "/api/v1/openapi.json",
        LOGIN,
        f"{LOGIN}/sso",
        f"{LOGIN}/invitation",
        TOKEN_PATH,
    }
)
#: Prefix of the paths to which other services send events. The route checks their tokens and
#: signatures.
HOOKS = "/api/v1/hooks/"
#: Prefix of signed addresses (`signed_pages`). Their routes check the signature.
PAGES = "/pages/"
#: Maximum number of active requests, including those that are held: 256 streams of events and logs,
#: and 128 requests that wait for a lock. The others need room beside them: a client whose
#: keep-alives are refused loses its locks. Watches of keys have a limit of their own.
MAX_REQUESTS = 768
#: Maximum number of active requests to HOOKS. Their senders may be unknown, so they must not use up
#: MAX_REQUESTS.
MAX_HOOK_REQUESTS = 64
#: Header with the ID of the cluster. It is optional in a request, and present in every answer.
CLUSTER = "Grampus-Cluster"
_CLUSTER = CLUSTER.lower().encode()
#: Without the last one, nginx holds back streams such as live logs.
COMMON_HEADERS = [
    (b"x-content-type-options", b"nosniff"),
    (b"cache-control", b"no-store"),
    (b"x-accel-buffering", b"no"),
]


def allowed_hosts(listen: str, url: str | None = None) -> frozenset[str] | None:
    """Returns the host names that a server at `listen` accepts; None accepts any. `url` is its
    public address.

    Only a server on loopback checks the name. Others do not know the names of their machine."""
    host = listen.strip("[]").lower()
    public = urlsplit(url or "").hostname or host
    return (
        frozenset({"localhost", "127.0.0.1", "::1", host, public}) if is_local_host(host) else None
    )


def cookie_name(cluster: str) -> str:
    """Returns the name of the cookie with one half of a login. Browsers send a cookie to all ports
    of a host, so each cluster has a name of its own."""
    return f"grampus-{cluster}"


class RequestGuard:
    """Stands before the whole application, and before the short path for keys."""

    def __init__(
        self,
        authenticate: Callable[[Scope], Awaitable[Caller]],
        now: Callable[[], int],
        hosts: frozenset[str] | None,
        cluster: str = "",
        open_paths: frozenset[str] = OPEN_PATHS,
        refusals: RefusedDeliveries | None = None,
        watches: Callable[[], int] = int,
        refuse_wrong_base: Callable[[Scope], ASGIApp | None] = lambda scope: None,
        list_servers: Callable[[], Sequence[str]] = tuple,
    ) -> None:
        """`authenticate` returns the sender of a request, or raises GrampusError. `now` returns the
        wall time in ms. `cluster` is the ID of the cluster of this server. `refusals` counts the
        rejected requests to hooks. `watches` returns the number of open watches, and
        `list_servers` the addresses of the cluster's servers."""
        self._list_servers = list_servers
        self._watches = watches
        self._refuse_wrong_base = refuse_wrong_base
        self._refusals = refusals
        self._cluster = cluster
        self._answer_headers = [*COMMON_HEADERS, (_CLUSTER, cluster.encode())]
        self._authenticate = authenticate
        self._now = now
        self._open_paths = open_paths
        self._hosts = hosts
        self._pacing = Pacing()
        self._active = 0
        self._active_hooks = 0

    def around(self, app: ASGIApp) -> ASGIApp:
        """Returns the ASGI middleware."""
        return partial(self._guard, app)

    async def _guard(self, app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            # The API has no WebSockets.
            if scope["type"] == "websocket":
                await send({"type": "websocket.close", "code": 1008})
            return

        more = COMMON_HEADERS

        async def guarded(message: Message) -> None:
            if message["type"] == "http.response.start":
                own = dict(message.get("headers", ()))
                added = [header for header in more if header[0] not in own]
                message["headers"] = [
                    *message.get("headers", ()), *added, *stale_header(scope),
                    *warning_headers(scope),
                ]  # fmt: skip
            await send(message)

        if (advice := self._refuse_wrong_base(scope)) and self._is_own_host(scope):
            await advice(scope, receive, guarded)
            return
        if (refusal := await self.find_refusal(scope)) is not None:
            await refusal(scope, receive, guarded)
            return
        if self._is_open(scope):
            # This answer is not counted, so that clients without credentials cannot use up
            # MAX_REQUESTS.
            await app(scope, receive, guarded)
            return
        if _is_hook(scope):
            self._active_hooks += 1
            try:
                await app(scope, receive, guarded)
            finally:
                self._active_hooks -= 1
            return
        more = self.headers_for(scope)
        await self.enter(scope["caller"].user)
        try:
            await app(scope, receive, guarded)
        finally:
            self.leave()

    async def find_refusal(self, scope: Scope) -> Response | None:
        """Returns the response with which a request is rejected, or puts its sender into the scope
        as `caller`."""
        if (turned_away := await self._check(scope)) is None:
            return None
        kind, detail, headers = turned_away
        if self._refusals is not None and _is_hook(scope):
            hook = scope["path"].removeprefix(HOOKS)
            self._refusals.add(hook, detail, self._now(), exists=False)
        return problem(kind, detail, address(scope), headers=headers)

    def headers_for(self, scope: Scope) -> list[tuple[bytes, bytes]]:
        """Returns the headers of every response to a sender who is known."""
        if not self._cluster:
            return COMMON_HEADERS
        return [*self._answer_headers, *server_list_header(scope, self._list_servers)]

    async def enter(self, user: str) -> None:
        """Counts a request as active until `leave`, and waits for its turn."""
        self._active += 1
        try:
            await self._pacing.wait_for_turn(user)
        except BaseException:
            self.leave()
            raise

    def try_to_enter(self) -> bool:
        """Does what `enter` does, if the request is within the limit and needn't wait."""
        if self._is_full() or not self._pacing.take_turn():
            return False
        self._active += 1
        return True

    def leave(self) -> None:
        self._active -= 1

    def _is_full(self) -> bool:
        return self._active - self._watches() >= MAX_REQUESTS

    def _is_own_host(self, scope: Scope) -> bool:
        return self._hosts is None or _host_name(header_of(scope, b"host")) in self._hosts

    def _is_open(self, scope: Scope) -> bool:
        path: str = scope["path"]
        return path in self._open_paths or path.startswith(PAGES)

    async def _check(self, scope: Scope) -> tuple[str, str, dict[str, str]] | None:
        """Returns kind, detail and headers of the problem with which a request is rejected, or
        None. Puts the sender into the scope as `caller`."""
        if not self._is_own_host(scope):
            return (
                "misdirected",
                "this server accepts only requests to localhost or to its own address. Behind a"
                " proxy, put the public address in the setting `url`",
                {},
            )
        if self._is_open(scope):
            return None
        if _is_hook(scope):
            if self._active_hooks < MAX_HOOK_REQUESTS:
                return None
            detail = f"{MAX_HOOK_REQUESTS} events are being received, which is the limit"
            return "overloaded", detail, {"Retry-After": "1"}
        if (password := password_in(scope)) is not None:
            scope["headers"] = with_bearer(scope, password)
        try:
            scope["caller"] = await self._authenticate(scope)
        except Unauthorized as error:
            detail = str(error) if password is None else f"{USE_A_TOKEN}: {error}"
            if scope["path"].startswith(HOOKS) and scope["method"] in ("GET", "HEAD"):
                headers = Headers(scope=scope)
                bearer = headers.get("authorization", "").rpartition(" ")[2]
                is_known = LOGIN_HEADER in headers or read_secret(bearer) is not None
                # Advice to send the API token would lead users to give it to another service.
                wrong_method = "a hook takes events only by POST: change the method of the sender"
                detail = detail if is_known else wrong_method
            return "unauthorized", detail, {"WWW-Authenticate": "Bearer"}
        except GrampusError as error:
            return kind_of(error), str(error), {"Retry-After": "1"}
        if is_too_old(scope):
            return "version-mismatch", TOO_OLD, {}
        meant = header_of(scope, _CLUSTER)
        if meant and self._cluster and meant != self._cluster:
            detail = (
                f"this server belongs to cluster {self._cluster}, not to {meant[:64]}: check the"
                f" address. If the cluster was created again, send no {CLUSTER} header"
            )
            return "wrong-cluster", detail, {}
        if self._is_full():
            return (
                "overloaded",
                f"{MAX_REQUESTS} requests are active, which is the limit",
                {"Retry-After": "1"},
            )
        return None


def _is_hook(scope: Scope) -> bool:
    return scope["method"] == "POST" and str(scope["path"]).startswith(HOOKS)


def _host_name(host: str) -> str:
    """Returns the header `Host` without its port, in lower case."""
    host = host.strip().lower()
    if host.startswith("["):
        return host[1:].partition("]")[0]
    return host.partition(":")[0]
