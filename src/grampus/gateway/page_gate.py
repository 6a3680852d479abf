"""Lets browsers into the web pages that kernels and terminals serve.

Rule: these pages have an origin that serves nothing else, and that accepts only a cookie made for
one page. A browser gets it from the Workbench's `/workbench/ports/KERNEL/PORT/`, which sends it on
with a ticket, or from the link of `grampus run open`.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from urllib.parse import parse_qs, urlencode

from msgspec.structs import replace

from grampus.auth.kernel_pages import KERNEL_PAGE, page_name, read_page_name
from grampus.auth.login import ID_BYTES
from grampus.auth.tickets import OF_NODE, TICKET_LIFE_MS, link_scope, make_ticket, read_ticket
from grampus.clock import Clock
from grampus.domain.access.service_hosts import host_name
from grampus.domain.service import service_path
from grampus.gateway.core import admission
from grampus.gateway.core.answers import Answer, not_allowed, redirect, send_to, unavailable
from grampus.gateway.core.credentials import Caller, CredentialChecker, Keys, check_origin
from grampus.gateway.core.forwarded import Sender
from grampus.gateway.core.login_link import read_link
from grampus.gateway.core.mount import Mount
from grampus.gateway.core.page_owner import OwnerCookie
from grampus.gateway.core.plan import Plan
from grampus.gateway.core.replica_selection import Connection, EndpointTable
from grampus.gateway.core.request import Headers, Request
from grampus.gateway.core.request_target import (
    INTERPRETER,
    LOGIN,
    Place,
    find_place,
    missing_slash,
    origin_form,
)
from grampus.gateway.core.visitors.site import Site
from grampus.ledger.services.queries.views import EndpointView

_ENTER = "/_enter?"
_ORIGIN_LINE = re.compile(rb"^origin:.*\n", re.I | re.M)
_MAX_PORT, _MAX_REFUSALS = 65535, 256
_AGAIN = "Open it from the Workbench, or with `grampus run open KERNEL PORT`."
NO_PAGE = Answer(404, "There is no such page here", (_AGAIN,))
_NO_LOGIN = Answer(401, "You are not logged in to this page", (_AGAIN,))
_NO_KERNEL = Answer(
    404,
    "This page is not available",
    ("Its kernel has ended, or belongs to somebody else. Run the cell again in your own.",),
)
_NO_ADDRESS = Answer(
    501,
    "This page has no public address",
    ("Behind a proxy, pages need their own host name. Ask an admin to set `pages_url`.",),
)
#: Whoever has opened the link in a window gets no access to the page that it leads to.
_NO_OPENER = ("Cross-Origin-Opener-Policy", "same-origin")


class PageGate:
    def __init__(
        self,
        keys: Keys,
        credentials: CredentialChecker,
        clock: Clock,
        entropy: Callable[[int], bytes],
        ask: Callable[[str], None],
        log_in: Callable[[Request, Sender], Awaitable[Answer]],
    ) -> None:
        """`ask` asks the server to add a page to the table of endpoints. `log_in` answers the link
        to any service."""
        self._log_in = log_in
        self._keys = keys
        self._credentials = credentials
        self._clock = clock
        self._entropy = entropy
        self._ask = ask
        #: By their runs.
        self._kernels: dict[str, EndpointView] = {}
        #: Why the server has last refused each page.
        self._refusals: dict[str, str] = {}

    def replace(self, views: Iterable[EndpointView]) -> None:
        self._kernels = {each.run: each for each in views if each.workflow.startswith(INTERPRETER)}

    def on_refusal(self, name: str, reason: str) -> None:
        if len(self._refusals) >= _MAX_REFUSALS:
            self._refusals.clear()
        self._refusals[name] = reason

    def follow_link(
        self, request: Request, place: Place, caller: Caller, sender: Sender, site: Site
    ) -> Answer:
        """Sends a visitor of the Workbench to a page of their kernel."""
        if not caller.login or not request.may_repeat or place.port > _MAX_PORT:
            return NO_PAGE
        kernels = (each for each in self._kernels.values() if each.name == place.interpreter)
        if (kernel := next(kernels, None)) is None:
            return _NO_KERNEL
        if not admission.may_run_cells_of(caller, kernel.owner):
            return _advise_admin(kernel, place.port) if admission.is_admin(caller) else _NO_KERNEL
        name = page_name(self._keys.endpoints, kernel.run, place.port)
        self._ask(name)
        origin = _find_origin(sender, site)
        if isinstance(origin, Answer):
            return origin
        scope = link_scope(name, "" if caller.source == OF_NODE else caller.source)
        ticket = make_ticket(self._keys.gateway, scope, self._clock.now() + TICKET_LIFE_MS)
        query = urlencode({"ticket": ticket, "next": request.target[len(place.prefix) + 1 :]})
        location = "Location", f"{origin}{_ENTER}{query}"
        return Answer(307, "This page has its own address", headers=(location, _NO_OPENER))

    def plan(
        self,
        request: Request,
        place: Place | None,
        sender: Sender,
        hosts: tuple[str, ...],
        endpoints: EndpointTable[Connection],
    ) -> Plan[Connection] | Answer | Coroutine[None, None, Answer]:
        """Decides about a request to the origin of pages."""
        if request.target.startswith(_ENTER.encode()):
            return self._enter(request, sender)
        linked = read_link(request.target).service if request.target.startswith(LOGIN) else ""
        if linked.startswith(KERNEL_PAGE):
            return self._enter_by_code(linked, request, sender)
        if place is None or not place.service.startswith(KERNEL_PAGE):
            return _send_below_page(request)
        name, headers = place.service, request.headers
        caller = _refuse_origin(request, hosts) or self._identify(name, headers.cookies)
        if isinstance(caller, Answer):
            return caller
        if where := missing_slash(request.target, place):
            return redirect(where)
        if (group := endpoints.find(place)) is None:
            return self._wait(name)
        lines = f"Host: {hosts[0]}\r\n".encode("latin-1") + headers.for_service + sender.lines
        if headers.upgrade:
            lines = _local_socket_lines(headers, sender, group.replicas[0].view.port)
        plan = Plan(
            group,
            caller.login,
            lambda replica: lines + replica.added + headers.framing,
            Mount(place.prefix, sender.scheme, hosts),
        )
        plan.is_allowed = lambda: isinstance(self._identify(name, headers.cookies), Caller)
        return plan

    def _wait(self, name: str) -> Answer:
        """Asks for a page that isn't in the table. Returns the answer in case it doesn't appear."""
        self._ask(name)
        reason = self._refusals.get(name, "its worker hasn't responded")
        answer = unavailable("This page is not ready", f"{reason[:1].upper()}{reason[1:]}.")
        return replace(answer, is_passing=True)

    def _identify(self, name: str, cookies: str) -> Caller | Answer:
        caller = self._credentials.identify(name, None, "", cookies, self._clock.now())
        if not isinstance(caller, Caller):
            return _NO_LOGIN
        if (kernel := self._kernel_of(name)) is None:
            return _NO_KERNEL
        if not OwnerCookie.of(self._keys, kernel.owner).is_in(cookies):
            return _NO_LOGIN
        may_enter = admission.is_admin(caller) or admission.may_run_cells_of(caller, kernel.owner)
        return caller if may_enter else _NO_KERNEL

    def _kernel_of(self, name: str) -> EndpointView | None:
        run, _ = read_page_name(self._keys.endpoints, name) or ("", 0)
        return self._kernels.get(run)

    def _check_entry(self, name: str, request: Request) -> OwnerCookie | Answer:
        if request.method != b"GET":
            return Answer(405, "Open this address in a browser", headers=(("Allow", "GET"),))
        if (kernel := self._kernel_of(name)) is None:
            return _NO_KERNEL
        owner = OwnerCookie.of(self._keys, kernel.owner)
        return owner.ask_before_change(request) or owner

    async def _enter_by_code(self, name: str, request: Request, sender: Sender) -> Answer:
        if isinstance(owner := self._check_entry(name, request), Answer):
            return owner
        answer = await self._log_in(request, sender)
        if "Set-Cookie" not in dict(answer.headers):
            return answer
        return owner.add_to(answer, request.headers.cookies, is_secure=sender.scheme == "https")

    def _enter(self, request: Request, sender: Sender) -> Answer:
        query, now = parse_qs(request.target[len(_ENTER) :].decode("latin-1")), self._clock.now()
        scope = read_ticket(self._keys.gateway, query.get("ticket", [""])[0], now)
        path = query.get("next", [""])[0]
        if scope is None or not (path.isascii() and path.isprintable()):
            return _NO_LOGIN
        name, _, source = scope.partition(":")
        if isinstance(owner := self._check_entry(name, request), Answer):
            return owner
        is_secure = sender.scheme == "https"
        (cookie,) = self._credentials.log_in(
            name, "", now, self._entropy(ID_BYTES), is_secure=is_secure, source=source
        )
        headers = ("Location", f"{service_path(name)}/{path}"), ("Set-Cookie", cookie)
        answer = Answer(303, "You are logged in", headers=headers)
        return owner.add_to(answer, request.headers.cookies, is_secure=is_secure)


def _local_socket_lines(headers: Headers, sender: Sender, port: int) -> bytes:
    """Programs such as Bokeh accept WebSockets only from the address that they have printed.
    `_refuse_origin` has checked the real origin."""
    local = Sender(sender.address, "http", f"localhost:{port}")
    own = f"Host: {local.host}\r\nOrigin: http://{local.host}\r\n".encode()
    return own + _ORIGIN_LINE.sub(b"", headers.for_service) + local.lines


def _refuse_origin(request: Request, hosts: tuple[str, ...]) -> Answer | None:
    """Other origins can only open a page, in a window or in the frame of a cell."""
    headers = request.headers
    if denial := check_origin(
        request.method.decode(), bool(headers.upgrade), headers.origin, hosts
    ):
        return not_allowed(denial.reason)
    if admission.is_from_other_origin(request) and headers.fetch_dest != "iframe":
        return admission.FROM_OTHER_ORIGIN
    return None


def _find_origin(sender: Sender, site: Site) -> str | Answer:
    if sender.relayed_pages_host:
        return f"http://{sender.relayed_pages_host}"
    if site.pages_problem or not site.pages_port:
        reason = site.pages_problem or "Its gateway is starting"
        return replace(unavailable("This page is not ready", f"{reason}."), is_passing=True)
    name = host_name(sender.host)
    if site.pages_url or name == sender.host:
        return site.pages_url or _NO_ADDRESS
    return f"{sender.scheme}://{name}:{site.pages_port}"


def _advise_admin(kernel: EndpointView, port: int) -> Answer:
    """The command leaves a row in the audit log, which a gateway can't write."""
    advice = f"As an admin, you can open it with `grampus run open {kernel.name} {port}`."
    return Answer(403, f"This page belongs to {kernel.owner}", (advice,))


def _send_below_page(request: Request) -> Answer:
    """A program that takes `/` for its root asks for paths outside its page. The browser says
    which page that was."""
    referers = (value for name, value in request.headers.pairs if name.lower() == b"referer")
    page = find_place(origin_form(next(referers, b"")))
    if page is None or not page.service.startswith(KERNEL_PAGE):
        return NO_PAGE
    return send_to((page.prefix + request.target).decode("latin-1"), "This path is below its page")
