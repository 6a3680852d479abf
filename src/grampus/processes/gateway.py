"""Starts the gateway of a server when the first endpoint exists, and reports its port and state.

Before that, no module of the gateway is imported: a node without services needs no memory for it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from grampus.api.backend import GatewayStatus
from grampus.api.opened_ports import OpenedPorts
from grampus.api.service_calls import ServiceCall, ServiceReply
from grampus.auth.node_token import NodeToken
from grampus.clock import Clock
from grampus.config import Config
from grampus.domain.access.caller import Caller
from grampus.domain.access.table import AccessTable
from grampus.domain.service import OPENED_PORT
from grampus.errors import ServerUnreachable, Unauthorized
from grampus.ledger.access.events import AccessChanged
from grampus.ledger.runs.events import AttemptFinished, EndpointChanged, ServiceChanged
from grampus.ledger.services.queries.views import (
    EndpointView,
    RetiringReplica,
    ScaledService,
    Wanted,
)
from grampus.protocol import GetRecentRequests, RecentRequests, Traffic

if TYPE_CHECKING:
    from grampus.gateway.core.visitors.site import Site
    from grampus.server.gateway.certificates import GatewayCertificates
    from grampus.server.gateway.feed import GatewayFeed

log = logging.getLogger("grampus.server")

#: Delay after an error, which is a bug. The server continues without a gateway.
RETRY_DELAY_S = 30.0


class ServerGateway:
    """Gateway process of one server, and its state for the API."""

    def __init__(
        self,
        config: Config,
        cluster: str,
        token: NodeToken | str,
        list_endpoints: Callable[[], Awaitable[list[EndpointView]]],
        list_wanted: Callable[[], Awaitable[dict[str, Wanted]]],
        clock: Clock,
    ) -> None:
        """`cluster` is the id of the cluster, and `token` the API token. `list_endpoints` returns
        the endpoints that answer, and `list_wanted` the number of replicas that each service
        should have."""
        self._config = config
        self._cluster = cluster
        self._token = NodeToken(token) if isinstance(token, str) else token
        self._is_renewed = asyncio.Event()
        self._token.on_change(self._is_renewed.set)
        self._list_endpoints = list_endpoints
        self._list_wanted = list_wanted
        self._clock = clock
        #: True if the API has TLS. Set it before `run`.
        self.tls = False
        #: Returns users and logins, without the logins if this server may have missed that they
        #: were revoked. Set it before `run`, and also the address of the console.
        self.read_access: Callable[[], Awaitable[AccessTable]] = _no_users
        self.console_url: Callable[[], str] = lambda: ""
        self.list_retiring: Callable[[], Awaitable[list[RetiringReplica]]] = _none_retiring
        #: Returns who holds the token of a user or a task. Set it before `run`.
        self.find_caller: Callable[[str], Awaitable[Caller]] = _nobody
        self._changed = asyncio.Event()
        self._access_changed = asyncio.Event()
        self.opened_ports = OpenedPorts(lambda: self._token.endpoint_key, self._changed.set)
        #: Attempts that the gateway knows, as (session, n).
        self._known: frozenset[tuple[int, int]] = frozenset()
        self._feed: GatewayFeed | None = None
        self._callers: frozenset[str] = frozenset()
        #: Why there is no feed after an error, or "".
        self._problem = ""
        #: Counts of the requests to services since the start of the present gateway process. None
        #: before its first report.
        self.traffic: Traffic | None = None
        #: Called when `traffic` has changed, about once a second.
        self.on_traffic: Callable[[Traffic], None] = lambda traffic: None

    def on_commit(self, index: int, facts: Sequence[object]) -> None:
        """Wakes the gateway if events change endpoints. This runs for every commit, so it mostly
        checks only the types of events."""
        for fact in facts:
            if isinstance(fact, (EndpointChanged, ServiceChanged)) or (
                isinstance(fact, AttemptFinished) and (fact.session, fact.n) in self._known
            ):
                self._changed.set()
            elif isinstance(fact, AccessChanged):
                self._access_changed.set()

    def status(self) -> GatewayStatus:
        port, domain, feed = self._config.gateway_port, self._config.service_domain, self._feed
        if feed is None:
            return GatewayStatus(
                port,
                self.tls,
                self._problem,
                domain,
                is_starting=True,
                public_url=self._config.gateway_url,
            )
        workbench = None
        if feed.site.team is not None:
            workbench = GatewayStatus(
                feed.site.workbench_port,
                self.tls,
                feed.workbench.problem,
                is_starting=feed.workbench.is_starting,
                public_url=self._config.workbench_url,
            )
        pages = GatewayStatus(
            feed.pages.port,
            self.tls,
            feed.pages.problem,
            is_starting=feed.pages.is_starting,
            public_url=self._config.pages_url,
        )
        process = feed.process
        return GatewayStatus(
            process.port or port,
            self.tls,
            process.problem,
            domain,
            workbench,
            is_starting=process.is_starting,
            pages=pages,
            public_url=self._config.gateway_url,
        )

    async def ask(self, call: ServiceCall) -> ServiceReply:
        """Returns a service's response. Raises ServerUnreachable."""
        from grampus.rpc.tls_folder import TlsFolder
        from grampus.server.gateway.own_requests import call_gateway

        if self._feed is None or self.status().problem:
            why = self.status().problem or "it hasn't started yet"
            raise ServerUnreachable(f"this server's gateway can't be reached: {why}")
        authority = TlsFolder(self._config.data).authority_certificate() if self.tls else None
        return await call_gateway(self._config.listen.host, self.status().port, authority, call)

    async def read_recent(self, message: GetRecentRequests) -> RecentRequests:
        feed = self._feed
        return RecentRequests(b"" if feed is None else await feed.read_recent(message.service))

    def set_callers(self, workers: frozenset[str]) -> None:
        """Names the workers whose relays this machine can't dial."""
        self._callers = workers
        if self._feed is not None:
            self._feed.set_callers(workers)

    async def verify_relay(self, host: str, port: int, worker: str) -> None:
        """Connects to a worker's relay as a gateway would. Raises OSError."""
        from grampus.gateway.certificates import RelayTls
        from grampus.rpc.tls_folder import TlsFolder

        tls = RelayTls(TlsFolder(self._config.data).authority_certificate())
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_connection(asyncio.Protocol, host, port, ssl=tls.context)
        try:
            tls.check(transport.get_extra_info("ssl_object"), worker, self._clock.now())
        finally:
            transport.abort()

    def leave_behind(self) -> None:
        """Lets the gateway continue for the next start of this node when `run` is cancelled."""
        if self._feed is not None:
            for each in self._feed.process, self._feed.workbench, self._feed.pages:
                each.is_left_behind = True

    async def run(self, use_code: Callable[[str], str]) -> None:
        """Waits for the first endpoint, then runs the gateway until it is cancelled. `use_code`
        uses up the code of a login; it returns "", or why the code gives none."""
        while True:
            self._is_renewed.clear()
            try:
                async with asyncio.TaskGroup() as tasks:
                    running = tasks.create_task(self._run(use_code))
                    # A gateway gets its keys when it starts.
                    await self._is_renewed.wait()
                    running.cancel()
            except Exception:
                log.exception("the gateway cannot run; the server continues without it")
                self._feed, self._problem = None, "the gateway cannot run: see the server's log"
                await asyncio.sleep(RETRY_DELAY_S)
                self._problem = ""

    async def _run(self, use_code: Callable[[str], str]) -> None:
        wanted = await self._list_wanted()
        may_wake = any(isinstance(each, ScaledService) for each in wanted.values())
        if not await self._read_endpoints() and not may_wake:
            await self._changed.wait()
        # Imported here, so that a node without endpoints needs no memory for these modules.
        from grampus.auth.login import console_cookie_key, gateway_cookie_key
        from grampus.gateway.core.credentials import Keys
        from grampus.server.gateway.feed import GatewayFeed

        token, host = self._token.text, self._config.listen.host
        keys = Keys(
            self._cluster, self._token.endpoint_key, console_cookie_key(token),
            gateway_cookie_key(token),
        )  # fmt: skip
        self._feed = GatewayFeed(
            self._config.data, host, self._config.gateway_port, keys, self._read_endpoints,
            self._list_wanted, self._changed, use_code,
            self._make_certificates() if self.tls else None, self._take_traffic,
            self._config.access_log, self._config.trusted_proxies, self._config.workbench_port,
            self._read_site, self._access_changed, self.list_retiring, self.find_caller,
            self._config.pages_port, self.opened_ports.open_named_page,
        )  # fmt: skip
        self._feed.set_callers(self._callers)
        await self._feed.run()

    async def _read_site(self) -> Site:
        from grampus.gateway.core.visitors.site import Site
        from grampus.gateway.core.visitors.team import team_of

        return Site(
            team_of(await self.read_access(), self._clock.now()),
            service_domain=self._config.service_domain or "",
            console=self.console_url(),
            is_console_set=self._config.url is not None,
            workbench_url=self._config.workbench_url or "",
            pages_url=self._config.pages_url or "",
        )

    def _take_traffic(self, traffic: Traffic) -> None:
        # The names of opened ports are private.
        public = [each for each in traffic.versions if not each.service.startswith(OPENED_PORT)]
        self.traffic = replace(traffic, versions=public, server=self._config.name)
        self.on_traffic(self.traffic)

    async def _read_endpoints(self) -> list[EndpointView]:
        views = await self._list_endpoints()
        self._known = frozenset((view.session, view.n) for view in views)
        return [*views, *self.opened_ports.confirmed.values()]

    def _make_certificates(self) -> GatewayCertificates:
        from grampus.server.gateway.certificates import GatewayCertificates

        config = self._config
        browser = config.tls_certificate and (config.tls_certificate, config.tls_key)
        return GatewayCertificates(
            config.data, config.name, config.listen.host, self._clock, browser or None,
            config.service_domain, config.certificate_names,
        )  # fmt: skip


async def _none_retiring() -> list[RetiringReplica]:
    return []


async def _nobody(token: str) -> Caller:
    raise Unauthorized("this server knows no tokens")


async def _no_users() -> AccessTable:
    return AccessTable()
