"""Decides how the gateway handles a request: checks its credentials and finds its endpoints."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from functools import partial
from types import MappingProxyType
from typing import NamedTuple

from msgspec.structs import replace

from grampus.auth.endpoints import attempt_secret
from grampus.auth.kernel_pages import KERNEL_PAGE
from grampus.auth.login import ID_BYTES
from grampus.clock import Clock
from grampus.domain.base_urls import find_misdirected
from grampus.domain.service import OPENED_PORT, WORKBENCH, service_path
from grampus.gateway.connections.carrier import Decision
from grampus.gateway.connections.endpoint_connection import EndpointConnection
from grampus.gateway.connections.interfaces import Client
from grampus.gateway.core import admission
from grampus.gateway.core.answers import (
    Answer,
    login_needed,
    no_replica,
    no_revision,
    not_allowed,
    overview,
    redirect,
    refuse_editor,
    send_to,
    stopped,
    unavailable,
    wrong_port,
)
from grampus.gateway.core.credentials import (
    EDITOR_TOKEN,
    NOT_FOR_EDITORS,
    Caller,
    CredentialChecker,
    Denial,
    Keys,
    OwnToken,
    check_origin,
    is_private,
)
from grampus.gateway.core.forwarded import Sender, TrustedProxies
from grampus.gateway.core.inference import answer_inference, is_probe, unknown_model
from grampus.gateway.core.load import LoadMeter, update_meters
from grampus.gateway.core.login_link import read_link
from grampus.gateway.core.mount import Mount
from grampus.gateway.core.openai_paths import (
    BAD_KEY,
    MAX_TOKENS,
    TOO_MANY_TOKENS,
    Serving,
    is_openai,
    read_tokens,
    route_openai,
    wrong_base,
)
from grampus.gateway.core.plan import Plan
from grampus.gateway.core.query_token import token_in_query, without_token
from grampus.gateway.core.replica_selection import EndpointTable
from grampus.gateway.core.request import Headers, Request
from grampus.gateway.core.request_target import (
    INTERPRETER,
    LOGIN,
    Place,
    find_place,
    is_inference,
    missing_slash,
)
from grampus.gateway.core.visitors.site import Site
from grampus.gateway.page_gate import NO_PAGE, PageGate
from grampus.gateway.token_checks import TokenChecks
from grampus.ledger.services.queries.views import EndpointView, Wanted

#: A service that has lost its last replica within this time, in ms, is expected to answer again
#: soon.
LOST_MS = 60_000


class KeptPlan(NamedTuple):
    """The plan for requests with the same headers to the same service."""

    #: Target of the first of these requests.
    target: bytes
    place: Place
    #: Prefix that the targets of all of them have.
    beginning: bytes
    plan: Plan[EndpointConnection]
    #: End of its validity, in s of the event loop.
    until: float
    #: True if requests that may change something can use it too, because their origin was checked
    #: or needs no check.
    is_for_writes: bool


class GatewayRouter:
    """The router of a gateway, which finds the endpoints by the path. It gets the table of
    endpoints from the server beside the gateway."""

    def __init__(
        self,
        keys: Keys,
        clock: Clock,
        entropy: Callable[[int], bytes],
        use_code: Callable[[str], Awaitable[str]],
        version: str = "",
        trusted_proxies: Iterable[str] = (),
        ask_token: Callable[[str], bool] = lambda token: False,
        ask_page: Callable[[str], None] = lambda name: None,
    ) -> None:
        """`use_code` asks the server to use up the code of a login. It returns "", or why the code
        gives no login. `version` is the Grampus version, and `trusted_proxies` is the setting. For
        `ask_token`, see `TokenChecks`, and for `ask_page`, `PageGate`."""
        self.tokens = TokenChecks(clock, ask_token)
        self._proxies = TrustedProxies(trusted_proxies)
        self._keys = keys
        self._clock = clock
        self._entropy = entropy
        self._use_code = use_code
        self._credentials = CredentialChecker(keys)
        self.pages = PageGate(keys, self._credentials, clock, entropy, ask_page, self._log_in)
        self.endpoints: EndpointTable[EndpointConnection] = EndpointTable()
        #: Time at which a service has lost its last replica, in wall ms, by service.
        self._lost: dict[str, int] = {}
        self._began = clock.now()
        self._wanted: Mapping[str, Wanted] = {}
        self.meters: dict[str, LoadMeter] = {}
        self._version = version
        self._site = Site()

    def replace_site(self, site: Site) -> None:
        """Replaces what is known of users and addresses."""
        self._site = site
        self._credentials.replace(site)
        # This ends all plans that connections have kept.
        self.replace([each.view for each in self.endpoints], self._wanted)

    def replace(
        self, views: Iterable[EndpointView], wanted: Mapping[str, Wanted] = MappingProxyType({})
    ) -> None:
        """Replaces the table of endpoints and the wanted numbers of replicas (see
        `messages.Endpoints`)."""
        self._wanted = wanted
        before, now = self.endpoints.services, self._clock.now()
        for gone in self.endpoints.replace(views, now / 1000, wanted):
            for connection in gone.idle:
                connection.transport.close()
            gone.idle.clear()
        for replica in self.endpoints:
            if not replica.added:
                replica.added = self._headers_for(replica.view)
        self.pages.replace(each.view for each in self.endpoints)
        self.meters = update_meters(self.meters, wanted, self.endpoints)
        present = self.endpoints.services
        lost = {name: at for name, at in self._lost.items() if now - at < LOST_MS}
        # A service can lose its last replica again within that time. Then the time begins again.
        self._lost = lost | dict.fromkeys(set(before) - set(present), now)
        for queue in self.endpoints.queues.values():
            queue.wake()

    def _headers_for(self, view: EndpointView) -> bytes:
        secret = attempt_secret(self._keys.endpoints, view.run, view.token)
        is_interpreter = view.workflow.startswith(INTERPRETER)
        prefix = service_path(WORKBENCH if is_interpreter else view.workflow)
        headers = f"Grampus-Secret: {secret}\r\nX-Forwarded-Prefix: {prefix}\r\n"
        if view.workflow.startswith((OPENED_PORT, KERNEL_PAGE)):
            headers += f"X-Forwarded-Context: {prefix}\r\n"  # Spark's pages read this one.
        return headers.encode()

    def plan(self, request: Request, client: Client) -> Decision:
        target, headers = request.target, request.headers
        kept = headers.kept if isinstance(headers.kept, KeptPlan) else None
        # A request with the target of the kept plan needs no search for the place.
        place = kept.place if kept and kept.target == target else find_place(target)
        if kept and kept.place is place and kept.until > client.active:
            is_allowed = kept.is_for_writes or request.may_repeat
            if is_allowed and kept.plan.is_current and target.startswith(kept.beginning):
                return kept.plan
        service, now = place.service if place else "", self._clock.now()
        client.peer = client.peer.with_relay(headers.pairs)
        # A client of HTTP/1.0 may send no `Host`, but the service needs one.
        peer = client.peer._replace(host=headers.host or client.peer.host)
        sender = headers.sender = self._proxies.find_sender(peer, headers.pairs)
        hosts = peer.host, sender.host
        if self._site.is_at_pages(sender):
            return self.pages.plan(request, place, sender, hosts, self.endpoints)
        if service.startswith(KERNEL_PAGE):
            return NO_PAGE
        if target.partition(b"?")[0] == LOGIN:
            return self._log_in(request, sender)
        if place is None and is_probe(path := target.partition(b"?")[0].decode("latin-1")):
            return answer_inference(request.method.decode(), path, (), self._version)
        if place is None and (refusal := self._refuse_base(request, sender)):
            return refusal
        if is_openai(target) and not self._site.is_workbench:
            return self._plan_openai(request, now)
        caller = self._admit(service, request, sender, hosts, now)
        if isinstance(caller, OwnToken):
            return self.tokens.wait(caller.text)
        if isinstance(caller, Answer):
            return caller
        if is_inference(target) and (answer := self._answer_inference(request, place, caller)):
            return answer
        if place is None:
            if target.partition(b"?")[0] == b"/":
                own = [name for name in self.endpoints.services if caller.may_open(name)]
                return overview(own, "" if caller.grants is None else caller.user)
            return Answer(404, "There is nothing here", ("Services are at `/services/NAME/`.",))
        if where := missing_slash(target, place):
            return redirect(where)
        if place.port:
            return self.pages.follow_link(request, place, caller, sender, self._site)
        group = self.endpoints.find(place)
        if headers.revision is not None and not place.interpreter:
            group = self.endpoints.revision(service, headers.revision)
            if group is None:
                return no_revision(service, headers.revision)
        if group is None and service in self.meters:
            return self.meters[service].wait()
        if group is None and not (wanted := self._wanted.get(service, 1)):
            return stopped(service, is_scaled=wanted == 0)
        if group is None:
            # It is unknown which services answered before this process began. So a service that
            # should run counts as lost since then.
            since = self._lost.get(service, self._began if service in self._wanted else 0)
            is_passing = now - since < LOST_MS
            queue = self.endpoints.queues.get(service)
            return replace(no_replica(service), is_passing=is_passing, queue=queue)
        view = group.replicas[0].view
        if service == WORKBENCH and view.workflow != WORKBENCH:
            refusal = admission.refuse_interpreter(caller, view.owner, place.interpreter, request)
            if refusal is not None:
                return refusal
        elif caller.is_editor and place.interpreter and headers.upgrade:
            # An editor can learn that its kernel is ready before this gateway does.
            return replace(unavailable("This kernel is not responding"), is_passing=True)
        if caller.login and request.may_repeat and self._shares_origin(service):
            for scope in {each.view.scope for each in group.replicas} - {""}:
                if refusal := admission.refuse_page(service, scope, self._reached(headers, sender)):
                    return refusal
        lines = b"Host: %b\r\n%b%b%b" % (
            peer.host.encode("latin-1"), headers.for_service,
            admission.visitor_lines(caller, service), sender.lines,
        )  # fmt: skip
        has_ticket = view.workflow == WORKBENCH and caller.grants is not None
        if has_ticket:
            lines += admission.ticket_line(self._keys.endpoints, caller, request, now)
        if caller.login and service == WORKBENCH:
            lines += self._credentials.page_lines(headers.authorization)
        plan = Plan(
            group, caller.login,
            lambda replica: lines + replica.added + headers.framing,
            Mount(place.prefix, sender.scheme, hosts),
        )  # fmt: skip
        plan.is_pinned = headers.revision is not None or place.model is not None
        if caller.login:
            plan.is_allowed = partial(self._is_still, caller, service, headers, sender)
        elif caller.token:
            plan.is_allowed = partial(self._holds_token, caller, service)
        if caller.is_editor:
            plan.target = without_token(target)
        if service == WORKBENCH and (caller.is_editor or caller.grants is not None):
            # Ticket and admission depend on more than the headers.
            return plan
        until = client.active + caller.kept_for(now) / 1000
        is_for_writes = not caller.login or not request.may_repeat
        headers.kept = KeptPlan(target, place, place.prefix + b"/", plan, until, is_for_writes)
        return plan

    def _shares_origin(self, service: str) -> bool:
        return not (self._site.has_own_host(service) or is_private(service))

    def _reached(self, headers: Headers, sender: Sender) -> Iterator[str]:
        """Yields the services that a browser's cookies open at the origin that they share."""
        now, is_secure = self._clock.now(), sender.scheme == "https"
        for name in filter(self._shares_origin, sorted({*self._wanted, *self.endpoints.services})):
            found = self._credentials.identify(name, None, "", headers.cookies, now, is_secure)
            if isinstance(found, Caller) and found.may_open(name):
                yield name

    def _refuse_base(self, request: Request, sender: Sender) -> Answer | None:
        path, site = request.target.partition(b"?")[0].decode("latin-1"), self._site
        api = find_misdirected(path, is_at_gateway=None if site.is_workbench else True)
        if api is None or request.headers.wants_html or path.startswith("/api/v1/models"):
            return None
        own = None if site.is_workbench else f"{sender.scheme}://{sender.host}"
        return wrong_base(api, own if api.is_at_gateway else site.api_url(sender))

    def _plan_openai(self, request: Request, now: int) -> Decision:
        callers: dict[str, Caller] = {}
        if len(given := read_tokens(request.headers.authorization)) > MAX_TOKENS:
            return TOO_MANY_TOKENS
        for token in given:
            service = "" if self._credentials.is_own_token(token) else token.partition(".")[0]
            number = self._token_number(service)
            found = self._credentials.identify(service, number, f"Bearer {token}", "", now)
            caller = self._admit_holder("", found) if isinstance(found, OwnToken) else found
            if isinstance(caller, OwnToken):
                return self.tokens.wait(token)
            if not isinstance(caller, Caller):
                return BAD_KEY
            callers[token] = caller
        if not callers:
            return BAD_KEY

        def find_token(service: str) -> str:
            tokens = (token for token, caller in callers.items() if caller.may_open(service))
            return next(tokens, "") if self._has(service) else ""

        models = {name for name, _ in self.endpoints.models}
        models |= {name for name, meter in self.meters.items() if meter.service.model_text}
        return route_openai(request, find_token, sorted(models), self._find_version)

    def _find_version(self, model: str) -> list[Serving]:
        views = [each.view for each in self.endpoints if each.view.model_text == model]
        views.sort(key=lambda view: (view.is_held, view.share is not None))
        asleep = [
            Serving(name)
            for name, meter in self.meters.items()
            if meter.service.model_text == model and self.endpoints.service(name) is None
        ]
        return [*(Serving(view.workflow, view.version) for view in views), *asleep]

    def _admit(
        self, service: str, request: Request, sender: Sender, hosts: tuple[str, ...], now: int
    ) -> Caller | OwnToken | Answer:
        """Returns who sends the request if they may open the service, or else the answer. Returns
        the token if the server has to check it first."""
        site, headers, target = self._site, request.headers, request.target
        if target.startswith(b"/api/v1/"):
            return wrong_port(is_workbench=site.is_workbench)
        if site.is_workbench and service != WORKBENCH:
            if target == b"/":
                return send_to(f"{service_path(WORKBENCH)}/", "This is the port of the Workbench")
            return Answer(404, "There is nothing here", ("This port has only the Workbench.",))
        if target == b"/" and (own := site.service_at(sender, self._wanted)):
            return send_to(f"{service_path(own)}/", f"This is the host of {own}")
        caller = self._identify(service, request, sender, now)
        if isinstance(caller, OwnToken):
            return self._admit_holder(service, caller)
        if isinstance(caller, Caller) and not caller.login:
            return caller
        is_window = request.may_repeat and headers.wants_html
        origin = site.elsewhere(service, sender)
        if origin is not None and (is_window or headers.cookies):
            return send_to(origin + target.decode("latin-1"), "This page has its own address")
        if isinstance(caller, Denial):
            if site.separates and is_window and site.console and not headers.authorization:
                return send_to(site.console_page(sender, service, target), "You are not logged in")
            return login_needed(caller.reason, service)
        method, upgrades = request.method.decode(), bool(headers.upgrade)
        if denial := check_origin(method, upgrades, headers.origin, hosts):
            return not_allowed(denial.reason)
        if (site.separates or service == WORKBENCH) and admission.is_from_other_origin(request):
            return admission.FROM_OTHER_ORIGIN
        if service.startswith(OPENED_PORT):
            return self._refuse_port(caller, service) or caller
        return admission.refuse_service(caller, service) or caller

    def _admit_holder(self, service: str, token: OwnToken) -> Caller | OwnToken | Answer:
        holder = self.tokens.find(token.text)
        if holder is None:
            return token
        if service == WORKBENCH and not holder.editor:
            return refuse_editor(holder.refusal or NOT_FOR_EDITORS.reason)
        if holder.refusal or (holder.editor and service != WORKBENCH):
            return login_needed(holder.refusal or EDITOR_TOKEN.reason, service)
        caller = Caller.of(holder, token.text)
        return admission.refuse_service(caller, service) or caller

    def _holds_token(self, caller: Caller, service: str) -> bool:
        """Returns True if a token still is what the service was told when its request began."""
        holder = self.tokens.last_known(caller.token)
        if holder is None or holder.refusal:
            return False
        found = Caller.of(holder, caller.token)
        return found.may_open(service) and (
            admission.visitor_lines(found, service) == admission.visitor_lines(caller, service)
        )

    def _refuse_port(self, caller: Caller, service: str) -> Answer | None:
        group = self.endpoints.service(service)
        return admission.refuse_port(caller, None if group is None else group.replicas[0].view)

    def _is_still(self, caller: Caller, service: str, headers: Headers, sender: Sender) -> bool:
        """Returns True if a browser still is what the service was told when its request began."""
        if self._site.team is None:
            return True
        now, is_secure = self._clock.now(), sender.scheme == "https"
        found = self._credentials.identify(service, None, "", headers.cookies, now, is_secure)
        if isinstance(found, Caller) and service.startswith(OPENED_PORT):
            return self._refuse_port(found, service) is None
        return isinstance(found, Caller) and (
            admission.visitor_lines(found, service) == admission.visitor_lines(caller, service)
        )

    def _identify(
        self, service: str, request: Request, sender: Sender, now: int
    ) -> Caller | OwnToken | Denial:
        """Returns the user who sends the request, or why it is refused. `service` is "" if the
        request is for the gateway itself."""
        authorization = request.headers.authorization
        if service == WORKBENCH and not authorization:
            token = token_in_query(request)
            authorization = f"token {token}" if self._credentials.is_own_token(token) else ""
        is_browser = self._site.separates and not authorization
        if is_inference(request.target) and not (is_browser or self._has(service)):
            # The token of any service gives access to the paths about the server, and to the answer
            # that a model does not exist.
            token = authorization.partition(" ")[2].strip()
            if not self._credentials.is_own_token(token):
                service = token.partition(".")[0]
        return self._credentials.identify(
            service, self._token_number(service), authorization, request.headers.cookies, now,
            sender.scheme == "https",
        )  # fmt: skip

    def _token_number(self, service: str) -> int | None:
        meter = self.meters.get(service)
        its = meter.service if meter else self.endpoints.any_revision(service)
        return its.token_number if its else None

    def _has(self, service: str) -> bool:
        return service in self._wanted or self.endpoints.service(service) is not None

    def _answer_inference(
        self, request: Request, place: Place | None, caller: Caller
    ) -> Answer | None:
        """Returns an answer of the gateway itself, or None if a service has to answer."""
        if place is None:
            path = request.target.partition(b"?")[0].decode("latin-1")
            method = request.method.decode()
            models = [each for each in self.endpoints.models if caller.may_open(each[0])]
            return answer_inference(method, path, models, self._version)
        if self.endpoints.find(place) is not None:
            return None
        if not self._has(place.service):
            return unknown_model(place.service, None)
        # While no replica answers, the versions of the model are unknown.
        is_known = self.endpoints.service(place.service) is None
        return None if is_known else unknown_model(place.service, place.model)

    async def _log_in(self, request: Request, sender: Sender) -> Answer:
        if request.method != b"GET":
            return Answer(405, "Open this address in a browser", headers=(("Allow", "GET"),))
        link, cookies = read_link(request.target), request.headers.cookies
        if origin := self._site.elsewhere(link.service, sender):
            return send_to(origin + request.target.decode("latin-1"), "This page has moved")
        refusal = await self._use_code(link.code) if link.service else "the link names no service"
        headers = [("Location", link.page), ("Referrer-Policy", "no-referrer")]
        now, is_secure, checker = self._clock.now(), sender.scheme == "https", self._credentials
        if not refusal:
            made = checker.log_in(
                link.service, cookies, now, self._entropy(ID_BYTES), is_secure=is_secure,
                source=link.source,
            )  # fmt: skip
            headers += [("Set-Cookie", each) for each in made]
        elif isinstance(checker.identify(link.service, None, "", cookies, now, is_secure), Denial):
            # A browser that is logged in has opened the address a second time, and needs no error.
            return login_needed(refusal, link.service)
        return Answer(303, "You are logged in", headers=tuple(headers))
