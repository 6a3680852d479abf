"""The dialer of a worker. It reaches a server directly, or through one that passes connections on.

A connection only takes the route that is known, so a failover on direct links waits for nothing
else. A failure starts a search in the background, and the caller's next try uses its result. A
server is reached through an *entry* only while it answers that way, and doesn't answer directly.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from grampus.errors import FolderError, GrampusError, ProtocolError, Refused, ServerUnreachable
from grampus.protocol import HELLO_FRAME, Hello, Message, OpenPassage, PassageGrant, accept_welcome
from grampus.protocol.session import OWN_API, PASSAGES
from grampus.rpc.address import address
from grampus.rpc.client import ResponsesOnly, connect
from grampus.rpc.connection import Connection, Handler
from grampus.rpc.dialer import Call, Dialer
from grampus.rpc.wire.calls import RequestTimedOut
from grampus.rpc.wire.codec import Codec
from grampus.rpc.wire.tickets import TICKET_MARK
from grampus.storage import secret_file
from grampus.worker.server_selection import Address

if TYPE_CHECKING:
    from grampus.rpc.tls import Tls

log = logging.getLogger("grampus.worker")

Peer = Connection[Message]
#: Seconds from a failure to the search. They double while searches find nothing, because the server
#: may be overloaded, and each probe costs it a handshake.
SEARCH_DELAY_S, MAX_SEARCH_DELAY_S = 0.2, 3.0
#: Seconds for the handshake that tests the direct way, and for any other.
QUICK_S, CONNECT_S = 1.0, 2.0
GRANT_S = 3.0
#: How often the direct way to a server is tried while its connections are passed on, in seconds.
RETURN_S = 10.0
#: For how long a server isn't asked again after it has refused the lane, in seconds.
REFUSED_S = 10.0


class Routes(Dialer):
    """Use it like any dialer, with the address of a node port, while `run` is running."""

    def __init__(
        self,
        given: Sequence[Address],
        hello: Hello,
        tls: Tls | None,
        environ: Mapping[str, str] | None = None,
        file: Path | None = None,
    ) -> None:
        """`given` are the addresses of `--join`. `hello` can name any lane. `file` keeps the routes
        for the next start, because the leases of running attempts may not outlast a search."""
        super().__init__()
        self._direct = Dialer(environ)
        self._given, self._hello, self._tls = list(given), hello, tls
        self._codec: Codec[Message] = Codec(Message)
        #: Returns further seconds before a search, so that a large cluster spares its servers.
        self.draw_delay: Callable[[], float] = float
        #: As of the last registration: the advertised addresses, and the leader's.
        self._servers: list[Address] = []
        self._leader: Address | None = None
        self._uses_proxy = False
        #: The entry of each server that isn't reached directly.
        self._entries = _load_entries(file) if file else {}
        self._file = file
        self._changed: set[Address] = set()
        #: By entry: the connection for tickets, and until when it isn't asked.
        self._lanes: dict[Address, Peer] = {}
        self._refused_until: dict[Address, float] = {}
        self._searches: dict[Address, asyncio.Task[None]] = {}
        #: The delay of the next search for each server to which the last one has found no route.
        self._delays: dict[Address, float] = {}
        self._tasks: asyncio.TaskGroup | None = None
        for host, _ in given:
            self.names.expect(host)

    async def prepare(self, host: str, port: int, *, encrypted: bool = True) -> Call:
        server = host, port
        try:
            if (entry := self._entries.get(server)) is None:
                call = await self._direct.prepare(host, port, encrypted=encrypted)
            else:
                call = await self.prepare_through(entry, address(*server))
        except ServerUnreachable:
            self.on_failed(server)
            raise
        call.on_failed = partial(self.on_failed, server)
        return call

    async def prepare_callback(self, server: Address) -> Call:
        """Raises ServerUnreachable."""
        if (entry := self._entries.get(server)) is None:
            return await self._direct.prepare(*server)
        return await self.prepare_through(entry, address(*server), is_callback=True)

    async def open_lane(self, server: Address, lane: str, handler: Handler[Message]) -> Peer:
        """Raises ServerUnreachable and Refused."""
        return await self._connect(server, lane, self, CONNECT_S, handler)

    @property
    def servers(self) -> Sequence[Address]:
        return self._servers

    async def prepare_through(self, entry: Address, target: str, is_callback: bool = False) -> Call:
        """`target` is as in `OpenPassage`. Raises ServerUnreachable."""
        try:
            lane = await self._lane(entry)
            try:
                grant = await lane.request(OpenPassage(target, is_callback), GRANT_S)
            except RequestTimedOut:
                lane.abort("the server does not respond", warn=False)
                raise
            if not isinstance(grant, PassageGrant):
                raise ProtocolError(f"OpenPassage got the response {type(grant).__name__}")
        except GrampusError as error:
            why = f"{address(*entry)} doesn't pass the connection on to {target}: {error}"
            raise ServerUnreachable(why) from error
        call = await self._direct.prepare(*entry)
        if grant.ticket:
            call.target, call.preamble = target, TICKET_MARK + grant.ticket
            call.passed_on_by = f"server {getattr(lane.greeting, 'node', '')}"
        return call

    async def prepare_for_api(self) -> Call:
        """Leads to the API of any server, preferably one in contact with the leader. Raises
        ServerUnreachable."""
        nearest = self._leader and self._entries.get(self._leader, self._leader)
        failure = ServerUnreachable("no server is known")
        for entry in sorted(self._direct_servers(), key=lambda each: each != nearest):
            try:
                return await self.prepare_through(entry, OWN_API)
            except ServerUnreachable as error:
                failure = error
        raise failure

    def is_direct(self, server: Address) -> bool:
        return server not in self._entries

    def take_changed(self) -> set[Address]:
        """Returns the servers that have got another route since the last call."""
        changed, self._changed = self._changed, set()
        return changed

    def look_up_trouble(self) -> str:
        """Leaves out names that an entry or a proxy looks up."""
        hosts = [] if self._uses_proxy else [host for host, _ in self._direct_servers()]
        return self.names.trouble(hosts)

    def on_registered(self, leader: Address, servers: Sequence[Address], connection: Peer) -> None:
        self._leader, self._servers = leader, list(servers)
        self._delays.clear()
        self._uses_proxy = connection.route != connection.passed_on_by
        self._entries = {each: entry for each, entry in self._entries.items() if each in servers}
        for host, _ in servers:
            self.names.expect(host)
        if self._entries or connection.route or leader not in servers:
            # The next leader may be out of reach too, and then the leases won't wait for a search.
            for server in servers:
                if server != leader and self.is_direct(server):
                    self.on_failed(server)
        else:
            for search in self._searches.values():
                search.cancel()

    def on_failed(self, server: Address) -> None:
        """Starts a search for a route to a server, unless one is under way."""
        if self._tasks is None or server in self._searches:
            return
        work = self._search(server)
        try:
            search = self._searches[server] = self._tasks.create_task(work)
        except RuntimeError:  # The worker is stopping.
            work.close()
        else:
            search.add_done_callback(lambda _: self._searches.pop(server))

    async def run(self) -> None:
        """Searches for routes, and returns to the direct ones, until it is cancelled."""
        try:
            async with asyncio.TaskGroup() as self._tasks:
                while True:
                    await asyncio.sleep(RETURN_S)
                    async with asyncio.TaskGroup() as group:
                        for server in self._entries:
                            group.create_task(self._try_direct(server))
        finally:
            self._tasks = None
            for lane in self._lanes.values():
                lane.close("the worker stops")

    def _direct_servers(self) -> list[Address]:
        return list(filter(self.is_direct, dict.fromkeys([*self._given, *self._servers])))

    async def _search(self, server: Address) -> None:
        delay = self._delays.pop(server, SEARCH_DELAY_S)
        await asyncio.sleep(delay + self.draw_delay())
        if not self.is_direct(server) and await self._try_direct(server):
            return
        # The direct way comes last, in case the server has only just started.
        entry = await self._find_entry(server)
        if entry is None:
            self._delays[server] = min(2 * delay, MAX_SEARCH_DELAY_S)
            return
        if self.is_direct(server) and await self._try_direct(server):
            return
        if self._entries.get(server) != entry:
            self._changed.add(server)
            log.info("%s is reached through %s", address(*server), address(*entry))
            self._entries[server] = entry
            self._save_entries()

    def _save_entries(self) -> None:
        if self._file is not None:
            with suppress(FolderError):  # Then the next start searches.
                secret_file.write(self._file, msgspec.json.encode(list(self._entries.items())))

    async def _try_direct(self, server: Address) -> bool:
        if not await self._answers(server, self._direct, QUICK_S):
            return False
        if self._entries.pop(server, None):
            self._changed.add(server)
            log.info("%s is reached directly again", address(*server))
            self._save_entries()
        return True

    async def _find_entry(self, server: Address) -> Address | None:
        """Returns the first entry through which the server answers."""
        found: list[Address] = []

        async def probe(entry: Address) -> None:
            if await self._answers(server, _Through(self, entry), CONNECT_S):
                found.append(entry)
                for task in probes:
                    task.cancel()

        async with asyncio.TaskGroup() as group:
            others = [each for each in self._direct_servers() if each != server]
            probes = [group.create_task(probe(entry)) for entry in others]
        return found[0] if found else None

    async def _answers(self, server: Address, dialer: Dialer, timeout_s: float) -> bool:
        """An open port isn't enough: in another network, any machine may have that address."""
        with suppress(GrampusError):
            (await self._connect(server, "blobs", dialer, timeout_s)).close("it was a probe")
            return True
        return False

    async def _lane(self, entry: Address) -> Peer:
        if (lane := self._lanes.get(entry)) is not None and not lane.closed:
            return lane
        now = asyncio.get_running_loop().time()
        if now < self._refused_until.get(entry, 0):
            raise Refused("it has just refused that")
        try:
            opened = await self._connect(entry, PASSAGES, self._direct, CONNECT_S)
        except Refused:
            self._refused_until[entry] = now + REFUSED_S
            raise
        if (lane := self._lanes.get(entry)) is not None and not lane.closed:
            opened.close("another one was faster")
            return lane
        self._lanes[entry] = opened
        return opened

    async def _connect(
        self,
        server: Address,
        lane: str,
        dialer: Dialer,
        timeout_s: float,
        handler: Handler[Message] | None = None,
    ) -> Peer:
        if self._tasks is None:
            raise ServerUnreachable("the worker isn't running")
        connection, _ = await connect(
            *server, self._codec, handler or ResponsesOnly(), replace(self._hello, lane=lane),
            accept_welcome(HELLO_FRAME, "the server refuses"), timeout_s,
            tasks=self._tasks, tls=self._tls, patient=True, dialer=dialer,
        )  # fmt: skip
        return connection


def _load_entries(file: Path) -> dict[Address, Address]:
    try:
        return dict(msgspec.json.decode(file.read_bytes(), type=list[tuple[Address, Address]]))
    except (OSError, ValueError, msgspec.MsgspecError):
        return {}


class _Through(Dialer):
    """Reaches every server through one entry."""

    def __init__(self, routes: Routes, entry: Address) -> None:
        super().__init__()
        self._routes, self._entry = routes, entry

    async def prepare(self, host: str, port: int, *, encrypted: bool = True) -> Call:
        return await self._routes.prepare_through(self._entry, address(host, port))
