"""Runs the gateway processes of a server, and sends them endpoints, logins, keys and certificates.

Once there are users, a second process serves the port of the Workbench. A third one serves the
pages of kernels. The table comes from the server's own copy of the ledger, so it is available even
without a majority. A gateway never gets the API token, only keys that are derived from it.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from importlib.metadata import version
from itertools import count
from pathlib import Path

from msgspec.structs import replace

from grampus.auth.kernel_pages import KERNEL_PAGE
from grampus.domain.access.caller import Caller
from grampus.domain.datasets.records import SPOOL_FOLDER
from grampus.domain.service import WORKBENCH
from grampus.domain.unused import UNUSED_MS
from grampus.domain.workbench import is_interpreter
from grampus.errors import GrampusError
from grampus.gateway.core.credentials import Keys
from grampus.gateway.core.visitors.site import Site
from grampus.gateway.core.visitors.team import Team
from grampus.gateway.messages import (
    MESSAGES_NUMBER,
    Audience,
    Callers,
    Certificate,
    Counted,
    Endpoints,
    GetRecent,
    Recent,
    Renewed,
    Start,
    ToGateway,
    TokenChecked,
)
from grampus.gateway.supervision.succession import has_run
from grampus.gateway.supervision.supervisor import ProcessSupervisor
from grampus.ledger.services.queries.views import EndpointView, RetiringReplica, Wanted
from grampus.protocol import Traffic, VersionTraffic
from grampus.protocol.traffic import IdleReplica, ServiceLoad
from grampus.server.gateway.certificates import GatewayCertificates
from grampus.server.gateway.page_answers import PageAnswers
from grampus.server.gateway.token_answers import TokenAnswers

log = logging.getLogger("grampus.server")

#: Minimum time between two reads of the table, in seconds. It is read again after each change.
LEAST_INTERVAL_S = 0.02
#: Maximum time between two reads, in seconds, because some changes of the table cause no event.
MOST_INTERVAL_S = 10.0
#: Time between two checks whether a certificate has to be replaced, in seconds.
CERTIFICATE_INTERVAL_S = 60.0
#: How long a gateway may take to send its recent requests, in seconds.
RECENT_TIMEOUT_S = 3.0


class GatewayFeed:
    def __init__(
        self,
        folder: Path,
        host: str,
        port: int,
        keys: Keys,
        read_endpoints: Callable[[], Awaitable[Sequence[EndpointView]]],
        read_wanted: Callable[[], Awaitable[dict[str, Wanted]]],
        changed: asyncio.Event,
        use_code: Callable[[str], str],
        certificates: GatewayCertificates | None,
        on_traffic: Callable[[Traffic], None],
        access_log: Path | None,
        trusted_proxies: tuple[str, ...],
        workbench_port: int,
        read_site: Callable[[], Awaitable[Site]],
        site_changed: asyncio.Event,
        read_retiring: Callable[[], Awaitable[Sequence[RetiringReplica]]],
        find_caller: Callable[[str], Awaitable[Caller]],
        pages_port: int,
        open_page: Callable[[str, Sequence[EndpointView]], Awaitable[None]],
    ) -> None:
        """`folder` is the data folder. The owner sets `changed` when endpoints may have changed.
        `use_code` uses up the code of a login; it returns "", or why the code gives none.
        `certificates` is None without TLS. `on_traffic` is called once a second while requests are
        counted. `access_log` gets a line for each request. `trusted_proxies` is that setting.
        The owner sets `site_changed` when users, grants or logins have changed."""
        self._read_site = read_site
        self._site_changed = site_changed
        #: Until it is known whether there are users, no browser gets in.
        self.site = Site(Team())
        self._has_users = asyncio.Event()
        self._access_log = "" if access_log is None else str(access_log.absolute())
        self._trusted_proxies = trusted_proxies
        self._records = str(folder.absolute() / SPOOL_FOLDER)
        self._folder = str(folder.absolute())
        self._callers = Callers(frozenset())
        self._keys = keys
        self._read_endpoints = read_endpoints
        self._read_wanted = read_wanted
        self._read_retiring = read_retiring
        self._tokens = TokenAnswers(find_caller, lambda: self.site.team is not None, self._send)
        self._asked_pages = PageAnswers(
            lambda name: open_page(name, self._endpoints.views), self._send
        )
        self._needs_pages = asyncio.Event()
        self._changed = changed
        self._certificates = certificates
        self._on_traffic = on_traffic
        #: Random id of the present gateway process, whose counts of requests began at 0.
        self._gateway = ""
        self._endpoints = Endpoints(())
        #: The last report of the Workbench's own gateway.
        self._workbench_counts = Counted(())
        self._shown: tuple[Certificate, ...] = ()
        #: The answers to `GetRecent` that somebody waits for, by id.
        self._recent: dict[int, asyncio.Future[bytes]] = {}
        self._ids = count()
        self.process = ProcessSupervisor(
            "gateway", folder, host, [port], self._greet,
            advice="free it, or choose another with the setting `gateway`", on_code=use_code,
            on_counts=self._on_counts, on_token=self._tokens.add, on_page=self._on_page,
            on_recent=self._on_recent,
        )  # fmt: skip
        self.workbench = ProcessSupervisor(
            "workbench-gateway", folder, host, [workbench_port], partial(self._greet, True),
            advice="free it, or choose another with the setting `workbench`", on_code=use_code,
            on_listening=site_changed.set, on_token=self._tokens.add, on_page=self._on_page,
            on_counts=self._on_workbench_counts, is_extra=True,
        )  # fmt: skip
        self.pages = ProcessSupervisor(
            "pages-gateway", folder, host, [pages_port], partial(self._greet, is_pages=True),
            advice="free it, or choose another with the setting `pages`", on_code=use_code,
            on_listening=site_changed.set, on_page=self._on_page, is_extra=True,
        )  # fmt: skip
        self._had_pages = has_run(folder, "pages-gateway")
        self._workbench_port = workbench_port

    async def run(self) -> None:
        """Runs until it is cancelled."""
        await self._read()
        await self._update_site()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.process.run())
            tasks.create_task(self._run_workbench())
            tasks.create_task(self._run_pages())
            tasks.create_task(self._asked_pages.run())
            tasks.create_task(self._follow())
            tasks.create_task(self._tokens.run())
            tasks.create_task(self._follow_site())
            if self._certificates is not None:
                tasks.create_task(self._renew(self._certificates))

    def set_callers(self, workers: frozenset[str]) -> None:
        self._callers = Callers(workers)
        self._send(self._callers)

    async def read_recent(self, service: str) -> bytes:
        """Returns `Recent.records`, or b"" if no gateway answers."""
        if not self.process.pid:
            return b""
        id = next(self._ids)
        self._recent[id] = asyncio.get_running_loop().create_future()
        self.process.send(GetRecent(id, service))
        try:
            async with asyncio.timeout(RECENT_TIMEOUT_S):
                return await self._recent[id]
        except TimeoutError:
            return b""
        finally:
            del self._recent[id]

    def _on_recent(self, recent: Recent) -> None:
        if (answer := self._recent.get(recent.id)) is not None and not answer.done():
            answer.set_result(recent.records)

    async def _run_workbench(self) -> None:
        await self._has_users.wait()
        await self.workbench.run()

    async def _run_pages(self) -> None:
        await self._needs_pages.wait()
        await self.pages.run()

    def _on_page(self, name: str) -> None:
        self._needs_pages.set()
        self._asked_pages.add(name)
        if self.pages.problem != self.site.pages_problem:
            self._site_changed.set()

    def _may_get_visitors(self, view: EndpointView) -> bool:
        """Returns True if the port of pages has to be open for this endpoint. In a cluster, a load
        balancer can send a browser here with a link from another server. After a restart, a browser
        may still have a page open."""
        needs_no_link = self._certificates is not None or self._had_pages
        return view.workflow.startswith(KERNEL_PAGE) or (
            needs_no_link and is_interpreter(view.workflow)
        )

    def _send(self, message: ToGateway) -> None:
        self.process.send(message)
        self.workbench.send(message)
        if not isinstance(message, TokenChecked):
            self.pages.send(message)

    def _greet(self, is_workbench: bool = False, is_pages: bool = False) -> list[ToGateway]:
        authority = b""
        if self._certificates is not None:
            self._shown, authority = self._certificates.read(), self._certificates.authority
        is_main = not (is_workbench or is_pages)
        if is_main:
            self._gateway = os.urandom(8).hex()
        start = Start(
            self._keys, self._shown, authority, f"{version('grampus')} {MESSAGES_NUMBER}",
            self._access_log, self._trusted_proxies, self._records if is_main else "", self._folder,
            UNUSED_MS, is_extra=not is_main,
        )  # fmt: skip
        site = replace(self.site, is_workbench=is_workbench, is_pages=is_pages)
        return [start, Audience(site), self._callers, self._endpoints]

    def _on_workbench_counts(self, counted: Counted) -> None:
        self._workbench_counts = counted
        if not self.process.pid:  # Otherwise they go with its next report.
            self._on_traffic(Traffic("", [], [ServiceLoad(*each) for each in counted.loads]))

    def _on_counts(self, counted: Counted) -> None:
        if self.workbench.pid:
            counted = add_workbench(counted, self._workbench_counts)
        versions = [VersionTraffic(*each) for each in counted.versions]
        loads = [ServiceLoad(*each) for each in counted.loads]
        idle = [IdleReplica(*each) for each in counted.idle]
        self._on_traffic(Traffic(self._gateway, versions, loads, idle=idle))

    async def _follow(self) -> None:
        while True:
            try:
                async with asyncio.timeout(MOST_INTERVAL_S):
                    await self._changed.wait()
            except TimeoutError:
                pass
            if await self._read():
                self._send(self._endpoints)
            await asyncio.sleep(LEAST_INTERVAL_S)

    async def _follow_site(self) -> None:
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(MOST_INTERVAL_S):
                    await self._site_changed.wait()
            await self._update_site()
            await asyncio.sleep(LEAST_INTERVAL_S)

    async def _update_site(self) -> None:
        self._site_changed.clear()
        try:
            site = await self._read_site()
        except GrampusError as error:
            log.warning("the gateway cannot read the logins, and accepts none: %s", error)
            site = replace(self.site, team=self.site.team and Team())
        else:
            if site.team is not None:
                self._has_users.set()
        site = replace(site, workbench_port=self.workbench.port or self._workbench_port)
        site = replace(site, pages_port=self.pages.port, pages_problem=self.pages.problem)
        if site != self.site:
            self.site = site
            self.process.send(Audience(site))
            self.workbench.send(Audience(replace(site, is_workbench=True)))
            self.pages.send(Audience(replace(site, is_pages=True)))

    async def _read(self) -> bool:
        """Reads the table of endpoints again. Returns True if it has changed."""
        self._changed.clear()
        try:
            views = tuple(await self._read_endpoints())
            retiring = {each.run: each.since for each in await self._read_retiring()}
            endpoints = Endpoints(views, await self._read_wanted(), retiring)
        except GrampusError as error:
            log.warning("the gateway keeps its present table of endpoints: %s", error)
            return False
        if any(map(self._may_get_visitors, views)):
            self._needs_pages.set()
        is_new, self._endpoints = endpoints != self._endpoints, endpoints
        return is_new

    async def _renew(self, certificates: GatewayCertificates) -> None:
        while True:
            await asyncio.sleep(CERTIFICATE_INTERVAL_S)
            try:
                present = await asyncio.to_thread(certificates.read)
            except GrampusError as error:
                log.warning("the gateway keeps its present certificate: %s", error)
                continue
            if present != self._shown:
                self._shown = present
                self._send(Renewed(present))


def add_workbench(main: Counted, own: Counted) -> Counted:
    """Returns the main gateway's report, with the use of the notebook server at the Workbench's own
    port. The leader gets only one report from each server."""
    load = next((each for each in own.loads if each.service == WORKBENCH), None)
    if load is None:
        return main
    busy = set(load.runs) - {run for run, _, _ in own.idle}
    loads = tuple(
        each._replace(concurrent=each.concurrent + load.concurrent * (each.service == WORKBENCH))
        for each in main.loads
    )
    return replace(main, loads=loads, idle=tuple(each for each in main.idle if each[0] not in busy))
