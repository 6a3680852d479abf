"""Keeps two connections to a server, one for control messages and one for bulk transfers.

`server_selection` chooses the server: the control connection goes to the leader, the bulk
connection follows it (`link.bulk`). Pauses between attempts to connect are shortened by a random
part of up to one half. In a large cluster, `WorkerPace` adds to the pauses, intervals and timeouts.

In a large cluster the leader has one connection of each worker: the bulk connection is opened when
either side needs it, and requests about keys use the control connection. The worker also has
standby connections to the other servers (`link.standby`).

Messages are neither stored nor repeated here; the core repeats what must not be lost. After each
new control connection the worker registers. Messages that arrive earlier are delivered after that.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Protocol

from msgspec.structs import replace

from grampus.domain.cluster.history import ABANDONED_HISTORY, Histories
from grampus.domain.cluster.pace import WorkerPace, slowdown
from grampus.domain.health.clocks import worker_skew
from grampus.errors import (
    GrampusError,
    NotLeader,
    ProtocolError,
    Refused,
    ServerUnreachable,
    Unauthorized,
    WrongCluster,
)
from grampus.protocol import (
    BULK_FRAME,
    CONTROL_FRAME,
    HELLO_TIMEOUT,
    PROTOCOL_VERSION,
    Drain,
    Draining,
    FindDeleted,
    Goodbye,
    Hello,
    Leave,
    Load,
    Message,
    OpenBulk,
    Ping,
    Pong,
    RedirectToLeader,
    Register,
    Registered,
    Welcome,
    accept_welcome,
)
from grampus.protocol.handshake import DEPOSED
from grampus.protocol.session import MAX_UNREACHABLE
from grampus.rpc.address import address as address_text
from grampus.rpc.address import host_and_port
from grampus.rpc.client import ForeignServer, NotGreeted, connect
from grampus.rpc.connection import Connection
from grampus.rpc.dialer import DIRECT
from grampus.rpc.wire.calls import ConnectionLost, RequestTimedOut
from grampus.rpc.wire.codec import Codec
from grampus.worker.link.bulk import BulkConnection
from grampus.worker.link.busy_server import request_patiently
from grampus.worker.link.followers import Followers
from grampus.worker.link.standby import StandbyConnections
from grampus.worker.server_selection import Address, ServerSelection

if TYPE_CHECKING:
    from grampus.rpc.tls import Tls
    from grampus.worker.link.api_port import ApiPort
    from grampus.worker.link.routes import Routes

log = logging.getLogger("grampus.worker")

REGISTER_TIMEOUT_S = 10.0
#: Time in ms for which a load is not reported again, for each further 100 workers in the cluster.
LOAD_PAUSE_MS = 3_000
#: A control connection that ends sooner counts as failed. Otherwise two workers that replace each
#: other would reconnect without a pause.
MIN_CONNECTION_S = 1.0
#: In a large cluster, an election gets so many seconds before workers search for other routes.
ELECTION_S = 2.0
#: How many different reasons are logged between two registrations.
MAX_LOGGED_REASONS = 10
#: How many messages may arrive before the response to `Register`.
MAX_EARLY_MESSAGES = 1_000

Peer = Connection[Message]


class LinkListener(Protocol):
    """Receives the events of the connections."""

    def on_confirmed(self, sent: int) -> None:
        """Called when a server has confirmed a keep-alive that was sent at `sent`, in ms since
        boot."""

    def on_registered(self, session: int) -> None: ...
    def on_messages(self, batch: list[Message]) -> None: ...
    async def on_request(self, message: Message) -> Message: ...
    def on_disconnected(self) -> None: ...


class ServerLink:
    """The connections of one worker. Its `run_...` methods keep them open."""

    def __init__(
        self,
        addresses: Sequence[Address],
        name: str,
        cluster: str,
        credential: str,
        register: Callable[[], Register],
        listener: LinkListener,
        tasks: asyncio.TaskGroup,
        tls: Tls | None = None,
        *,
        ticks: Callable[[], int],
        now: Callable[[], int] | None = None,
        leased: bool = False,
        histories: Histories | None = None,
        on_servers: Callable[[Sequence[str]], None] = lambda servers: None,
        shortest_lease: Callable[[], int | None] = lambda: None,
        routes: Routes | None = None,
        api_port: ApiPort | None = None,
    ) -> None:
        """`register` returns the message for the next registration. `tasks` owns the tasks of the
        connections. `ticks` returns the time since boot in ms. If `leased` is set, servers are
        always pinged, and `listener.on_confirmed` gets the time of each ping that was answered.
        `histories` determines which servers are accepted. `on_servers` is called with the
        addresses of all servers whenever the leader names them. `shortest_lease` returns that of
        the live attempts in ms, or None. Without `routes`, all connections are direct."""
        self._routes, self._api_port = routes, api_port
        if routes is not None:
            routes.draw_delay = lambda: self._draw_delay() + (ELECTION_S if self._is_large else 0)
        self._shortest_lease = shortest_lease
        self._pace = WorkerPace()
        #: True if the cluster is large, and its last leader supports what `Pong.workers` says.
        self._is_large = False
        self._standby = StandbyConnections(self._pace, self._connect_control)
        #: The other servers, as of the last registration.
        self._followers: list[Address] = []
        self.followers = Followers(name, lambda: self._followers, partial(self._connect, "blobs"))
        #: Messages that arrive on a connection before the response to its `Register`.
        self._early: dict[Peer, list[Message]] = {}
        #: The last load that was sent on this connection, and when, in ms since boot.
        self._sent_load: tuple[Load, int] | None = None
        #: When the last confirmed keep-alive or registration was sent, in ms since boot.
        self._confirmed_at = 0
        self._now = now
        #: See `Ping.skew`.
        self._skew = 0
        self._ticks, self._leased = ticks, leased
        self._tls = tls
        self._servers = ServerSelection(addresses)
        self._name = name
        self._cluster = cluster
        self._credential = credential
        self._register = register
        self._listener = listener
        self._tasks = tasks
        self._codec: Codec[Message] = Codec(Message)
        self._histories = histories or Histories()
        self._on_servers = on_servers
        self._control: Peer | None = None
        self._control_ended = asyncio.Event()
        #: Why the last registration has ended although its server is alive, or "".
        self._dismissal = ""
        self._bulk = BulkConnection(
            partial(self._connect, "bulk"), self._draw_delay, lambda: self._is_large
        )
        self._is_reregistering = False
        #: For `Register.unreachable`. A value is True for `Register.overloaded`.
        self._unreachable: dict[Address, bool] = {}
        #: Session of the newest registration.
        self._session = 0
        #: `Registered.api` of the last registration.
        self._api_urls: tuple[str, ...] = ()
        #: Whether the servers keep copies of logs; None before the first registration.
        self.keeps_logs: bool | None = None
        #: When a server first and last rejected the worker's key since its last registration, in ms
        #: since boot.
        self._rejected: tuple[int, int] | None = None

    @property
    def rejected_ms(self) -> int:
        """For how long servers have kept rejecting the worker's key."""
        return 0 if self._rejected is None else self._rejected[1] - self._rejected[0]

    @property
    def local_host(self) -> str:
        """The address of this machine that a server sees; "" while none is connected."""
        return "" if self._control is None else self._control.local_host

    @property
    def api_urls(self) -> tuple[str, ...]:
        """The URLs at which tasks reach the API."""
        port = self._api_port
        return self._api_urls if port is None else port.amend_urls(self._api_urls)

    @property
    def workers(self) -> int:
        """The number of workers in the cluster; 0 if it is not known."""
        return self._pace.workers

    def shared_connection(self) -> Peer | None:
        """Returns the connection for requests about keys, or None if they need one of their own.
        Raises ServerUnreachable while it is being replaced."""
        if self._is_large and self._control is None:
            raise ServerUnreachable("no server is connected")
        return self._control if self._is_large else None

    async def run_standby(self) -> None:
        """Keeps the standby connections open until cancelled."""
        await self._standby.run()

    def _set_workers(self, workers: int) -> None:
        self._pace.on_confirmed(workers)
        self._is_large = workers > 0 and self._pace.is_large
        self._standby.want(self._followers if self._is_large else ())
        if not self._is_large:
            self._bulk.want()

    async def run_control(self) -> None:
        """Keeps the control connection open until cancelled."""
        loop = asyncio.get_running_loop()
        logged: set[str] = set()
        while True:
            address = self._servers.next()
            level, was_lost = logging.WARNING, False
            self._unreachable.pop(address, None)
            try:
                connection = await self._open_control(address)
                logged.clear()
                self._rejected = None
                self._unreachable.clear()
                begun = loop.time()
                reason = await self._keep_alive(connection)
                if not self._dismissal:
                    self._unreachable[address] = False
                was_lost = not self._is_reregistering
                self._on_control_ended(address, loop.time() - begun)
            except GrampusError as error:
                reason = str(error)
                self._servers.mark_failed(address, answered=isinstance(error, NotLeader))
                if isinstance(error, NotLeader):
                    level = logging.INFO
                elif isinstance(error, Unauthorized | WrongCluster | ForeignServer):
                    now = self._ticks()
                    self._rejected = self._rejected[0] if self._rejected else now, now
                elif isinstance(error, ServerUnreachable):
                    self._unreachable[address] = isinstance(error, NotGreeted)
            if reason not in logged and len(logged) < MAX_LOGGED_REASONS:
                log.log(level, "control connection: %s", reason)
                logged.add(reason)
            for server in self._routes.take_changed() if self._routes else ():
                self._servers.try_again(server)
            if pause := self._servers.next_pause():
                self._pace.on_failed()
                await asyncio.sleep(pause * random.uniform(0.5, 1.0) + self._draw_delay())
            elif was_lost and any(window := self._pace.return_window(self._shortest_lease())):
                await asyncio.sleep(random.uniform(*window))

    def _draw_delay(self) -> float:
        """Returns the seconds to wait so that not all workers connect in the same moment."""
        spread = self._pace.spread(self._shortest_lease())
        return spread and random.uniform(0, spread)

    async def _keep_alive(self, connection: Peer) -> str:
        """Pings the server until the connection ends or the server does not respond in time.
        Returns the reason. It is pinged if attempts have leases, or if there is another server."""
        while (self._leased or self._servers.has_alternatives) and not connection.closed:
            if connection is self._control and self._is_needless_detour(connection):
                self.reregister("the leader can be reached directly again")
                break
            if not self._histories.is_current(_history(connection.greeting)):
                connection.close(ABANDONED_HISTORY)
                break
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._until_next_ping()):
                    await self._control_ended.wait()
                break
            try:
                await self._ping(connection)
            except GrampusError as error:
                if self._dismissal:
                    break
                self._pace.on_failed()
                if self._is_large and not isinstance(error, RequestTimedOut | ConnectionLost):
                    # The server is alive. It may be the next leader, and must not spend its time
                    # on a handshake with each worker then.
                    self._on_dismissed(connection, str(error))
                    break
                reason = f"the server does not respond: {error}"
                connection.close(reason)
                # A server that is suspended may keep its end of the connection open for long.
                self.on_closed(connection)
                return reason
        if connection is self._control:
            await self._control_ended.wait()
        return self._dismissal or await connection.wait_closed()

    def _is_needless_detour(self, connection: Peer) -> bool:
        routes, leader = self._routes, self._bulk.home
        return bool(connection.passed_on_by and routes and leader and routes.is_direct(leader))

    def _report_route(self, leader: Address, servers: list[Address], connection: Peer) -> None:
        if self._routes is None:
            return
        self._routes.on_registered(leader, servers, connection)
        if self._api_port is not None:
            is_advertised = leader in servers and self._routes.is_direct(leader)
            self._api_port.on_registered(self._api_urls, is_advertised and not connection.route)
        if (bulk := self._bulk.connection) and bulk.passed_on_by != connection.passed_on_by:
            bulk.close("the route has changed")

    async def _ping(self, connection: Peer, *, may_repeat: bool = True) -> None:
        """Sends a keep-alive and waits for its confirmation. Raises GrampusError."""
        sent = self._ticks()
        try:
            pong = await request_patiently(
                connection, Ping(self._session, self._skew), self._response_timeout()
            )
        except (RequestTimedOut, ConnectionLost):
            raise
        except GrampusError:
            if not (may_repeat and self._is_large and connection is self._control):
                raise
            # One slow read barrier must not make hundreds of workers connect again.
            return await self._ping(connection, may_repeat=False)
        if connection is self._control:
            self._pace.on_response((self._ticks() - sent) / 1000)
            self._skew = 0
            if isinstance(pong, Pong) and pong.now and self._now is not None:
                self._skew = worker_skew(pong.now, self._now(), self._ticks() - sent)
            self._set_workers(pong.workers if isinstance(pong, Pong) else 0)
            self._on_confirmed(sent)
            if isinstance(pong, Pong) and pong.servers:
                self._learn_servers(pong.servers)

    def _learn_servers(self, named: Sequence[str]) -> list[Address]:
        servers = [host_and_port(text) for text in named]
        self._servers.add(servers)
        self._on_servers(named)
        return servers

    def _on_confirmed(self, sent: int) -> None:
        self._confirmed_at = sent
        self._listener.on_confirmed(sent)

    def _until_next_ping(self) -> float:
        """Like a lease, the interval counts from when the last keep-alive was sent."""
        passed_s = (self._ticks() - self._confirmed_at) / 1000
        return max(self._pace.ping_interval(self._shortest_lease()) - passed_s, 0)

    def _response_timeout(self) -> float:
        return self._pace.response_timeout(self._shortest_lease())

    def _on_control_ended(self, address: Address, lasted: float) -> None:
        if self._routes is not None and not (self._is_reregistering or self._dismissal):
            self._routes.on_failed(address)
        if self._is_reregistering or lasted >= MIN_CONNECTION_S:
            self._servers.mark_lost(address)
        else:
            self._servers.mark_failed(address)
        if self._is_reregistering:
            self._is_reregistering = False
            self._servers.set_leader(address)

    def bulk_address(self) -> Address | None:
        """Returns the server to which `request` sends."""
        return self._bulk.home

    def bulk_moves(self) -> int:
        """Returns how often that server has changed."""
        return self._bulk.moves

    async def run_bulk(self) -> None:
        """Keeps a bulk connection open to the server of the registration, until cancelled."""
        await self._bulk.run()

    def send(self, message: Message, *, at_once: bool = False) -> None:
        """Sends over the control connection. The message is lost if there is none."""
        if self._control is None:
            return
        if isinstance(message, Load):
            if self._can_wait(message):
                return
            self._sent_load = message, self._ticks()
        self._control.send(message, at_once=at_once)

    def _can_wait(self, load: Load) -> bool:
        """Returns True if a large cluster got this load lately, apart from CPU and memory. Without
        leases a load is also a heartbeat."""
        if self._sent_load is None or not self._leased:
            return False
        sent, at = self._sent_load
        is_recent = self._ticks() - at < LOAD_PAUSE_MS * (slowdown(self.workers) - 1)
        return is_recent and replace(load, cpu=sent.cpu, memory=sent.memory) == sent

    async def request(self, message: Message, timeout_s: float) -> Message:
        """Sends a request over the bulk connection and returns the response. Waits `timeout_s`
        seconds for the connection, and again for the response. Raises GrampusError."""
        if (
            isinstance(message, FindDeleted)
            and not self._bulk.is_open
            and (control := self.shared_connection())
        ):
            # All workers send this after each registration, and it is short.
            return await control.request(message, timeout_s)
        return await self._bulk.request(message, timeout_s)

    async def drain(self, timeout_s: float) -> int:
        """Drains the session, and returns the number of its live attempts. Raises GrampusError."""
        if self._control is None:
            raise ServerUnreachable("no server is connected")
        answer = await self._control.request(Drain(self._session), timeout_s)
        if not isinstance(answer, Draining):
            raise ProtocolError(f"Drain got the unexpected response {type(answer).__name__}")
        return answer.attempts

    async def end_session(
        self, session: int, timeout_s: float, unsent_logs: tuple[int, ...] = ()
    ) -> None:
        """Ends the session of a worker that stops. Raises GrampusError."""
        if self._control is None:
            raise ServerUnreachable("no server is connected")
        await self._control.request(Leave(session, unsent_logs), timeout_s)

    def reregister(self, reason: str) -> None:
        """Closes the control connection, so that the worker registers again at the same server."""
        if self._control is not None:
            self._is_reregistering = True
            self._control.close(reason)

    def close(self, reason: str) -> None:
        # The worker's key is deleted after this, over a connection of its own.
        self._is_large = False
        self._standby.close(reason)
        for connection in (self._control, self._bulk.connection):
            if connection is not None:
                connection.close(reason)

    async def _open_control(self, address: Address) -> Peer:
        """Connects and registers. Raises NotLeader if the server does not lead."""
        connection = await self._take_standby(address) or await self._connect_control(address)
        self._dismissal = ""
        early = self._early[connection] = []
        sent = self._ticks()
        try:
            failed = sorted(self._unreachable)[:MAX_UNREACHABLE]
            register = replace(
                self._register(),
                unreachable=tuple(address_text(*each) for each in failed),
                overloaded=tuple(address_text(*x) for x in failed if self._unreachable[x]),
                route=connection.route,
            )
            register = replace(register, address=register.address or connection.local_host)
            answer = await connection.request(register, REGISTER_TIMEOUT_S)
            if isinstance(answer, RedirectToLeader):
                if answer.leader:
                    self._servers.set_leader(host_and_port(answer.leader))
                known = f", {answer.leader} does" if answer.leader else ""
                who = address_text(*address) if connection.route else connection.peer
                raise NotLeader(f"{who} does not lead{known}")
            if not isinstance(answer, Registered):
                raise ProtocolError(f"Register got the unexpected response {type(answer).__name__}")
            servers = self._learn_servers(answer.servers)
            if self._api_port is not None:
                await self._api_port.probe_first(answer.api)
        except BaseException as error:
            if isinstance(error, NotLeader) and self._pace.is_large:
                self._standby.keep(address, connection)
            else:
                connection.close("the worker was not registered")
            raise
        finally:
            del self._early[connection]
        if not connection.closed:
            self._control, self._session = connection, answer.session
            self._control_ended.clear()
            self._sent_load = None
            self._followers = [each for each in servers if each != address]
            self._set_workers(answer.workers)
            self._api_urls = answer.api
            self._report_route(address, servers, connection)
            self.keeps_logs = answer.keeps_logs
            self._bulk.set_home(address, connection.local_host)
            self._on_confirmed(sent)
            self._listener.on_registered(answer.session)
            self.on_messages(connection, early)
            where = f"{address_text(*address)} (through {connection.route})"
            log.info(
                "control connection: registered at %s, which leads",
                where if connection.route else connection.peer,
            )
        return connection

    async def _take_standby(self, address: Address) -> Peer | None:
        """Returns the standby connection to a server, if there is one. Raises ServerUnreachable if
        the server does not respond on it: a registration would wait much longer for that."""
        connection = self._standby.take(address)
        if connection is None:
            return None
        if not self._histories.is_current(_history(connection.greeting)):
            connection.close(ABANDONED_HISTORY)
            return None
        try:
            await connection.request(Ping(0), self._response_timeout())
        except Refused:
            pass  # The connection has no session yet.
        except BaseException:
            connection.close("the server does not respond")
            raise
        return connection

    async def _connect_control(self, address: Address) -> Peer:
        return await self._connect("control", address)

    async def _connect(self, lane: str, address: Address) -> Peer:
        hello = Hello(PROTOCOL_VERSION, lane, "worker", self._name, self._cluster, self._credential)
        frame = CONTROL_FRAME if lane == "control" else BULK_FRAME
        began = self._ticks()
        connection, welcome = await connect(
            *address,
            self._codec,
            self,
            hello,
            accept_welcome(frame, "the server rejects this worker"),
            self._response_timeout() if self._servers.has_alternatives else HELLO_TIMEOUT,
            tasks=self._tasks,
            tls=self._tls,
            patient=True,
            dialer=self._routes or DIRECT,
        )
        self._pace.on_connected((self._ticks() - began) / 1000)
        try:
            if isinstance(welcome, Welcome) and not self._histories.accept(
                welcome.history, welcome.revision
            ):
                raise Refused(f"{connection.peer}: {ABANDONED_HISTORY}")
        except GrampusError:
            connection.close("the server has an abandoned history")
            raise
        return connection

    # The `Handler` of all connections

    def on_messages(self, connection: Peer, batch: list[Message]) -> None:
        if (early := self._early.get(connection)) is not None:
            if len(early) + len(batch) > MAX_EARLY_MESSAGES:
                raise ProtocolError("too many messages before the response to Register")
            early.extend(batch)
        elif connection is self._control or connection is self._bulk.connection:
            others: list[Message] = [each for each in batch if not isinstance(each, OpenBulk)]
            if len(others) < len(batch):
                self._bulk.want()
            if self._api_port is not None:
                others = [self._api_port.amend(each) for each in others]
            if others:
                self._listener.on_messages(others)
            for message in others:
                if isinstance(message, Goodbye) and message.kind == DEPOSED:
                    self._on_dismissed(connection, message.reason)

    def _on_dismissed(self, connection: Peer, reason: str) -> None:
        if connection is self._control and self._bulk.home is not None:
            self._dismissal = reason or DEPOSED
            self._standby.keep(self._bulk.home, connection)
            self.on_closed(connection)

    async def on_request(self, connection: Peer, message: Message) -> Message:
        return await self._listener.on_request(message)

    def on_closed(self, connection: Peer, reason: str = "") -> None:
        if connection is self._control:
            self._control = None
            self._control_ended.set()
            # The handshakes of the next leader are for workers without a standby connection.
            self._standby.want(())
            self._listener.on_disconnected()
        elif connection is self._bulk.connection:
            self._bulk.on_closed()


def _history(greeting: Message | None) -> str:
    return greeting.history if isinstance(greeting, Welcome) else ""
