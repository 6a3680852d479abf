"""Sends requests of a client of the metadata center to a server that can answer, and repeats them.

A request that certainly was not carried out is repeated with another server until its timeout. The
addresses of the servers and of the leader come from the servers themselves. A server that serves an
older cluster history than the client has seen is not used.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, TypeVar

from grampus.clock import Clock
from grampus.cluster.client_side import messages
from grampus.cluster.client_side.connections import Peer, ServerConnections
from grampus.cluster.client_side.errors import from_failed
from grampus.cluster.client_side.messages import (
    Answer,
    Changes,
    Done,
    Failed,
    Found,
    GetChanges,
    GetKey,
    GetRange,
    GetServers,
    KeepAlive,
    Request,
    Seen,
    ServerList,
)
from grampus.cluster.client_side.server_selection import Address, ServerRoute
from grampus.consensus.interfaces import Stopped
from grampus.domain.cluster.history import ABANDONED_HISTORY, Histories
from grampus.errors import (
    GrampusError,
    Lagging,
    NoQuorum,
    NotAdmitted,
    NotLeader,
    OutcomeUnknown,
    ProtocolError,
    ServerUnreachable,
    WrongHistory,
)
from grampus.ledger.keys.commands import Deleted, TxnDone, Written
from grampus.protocol import Hello, KeysRequest, KeysResponse, Welcome
from grampus.rpc.address import host_and_port
from grampus.rpc.client import NotGreeted
from grampus.rpc.dialer import DIRECT, Dialer
from grampus.rpc.wire.calls import ConnectionLost, RequestTimedOut

if TYPE_CHECKING:
    from grampus.rpc.tls import Tls

#: Timeout in seconds of one attempt if another may follow.
ATTEMPT_TIMEOUT_S = 3.0
#: Seconds after which the client requests the addresses of the servers and of the leader again.
REFRESH_INTERVAL_S = 10.0
#: Seconds within which a server reports that it cannot carry out a request.
ANSWER_RESERVE_S = 2.5
#: Timeout in seconds of a keep-alive at one server, and how many servers it tries by following
#: redirects.
KEEP_ALIVE_TIMEOUT_S, MAX_REDIRECTS = 1.5, 3
#: Seconds before a request is repeated. A random part of up to half is subtracted.
RETRY_PAUSE_S = 0.1

A = TypeVar("A", bound=Answer)

log = logging.getLogger("grampus.cluster")


class ServerTransport:
    """Requests of one client to the servers of its cluster."""

    def __init__(
        self,
        servers: Sequence[Address],
        hello: Callable[[], Hello],
        clock: Clock,
        tasks: asyncio.TaskGroup,
        tls: Tls | None,
        histories: Histories,
        shared: Callable[[], Peer | None] = lambda: None,
        dialer: Dialer = DIRECT,
    ) -> None:
        """See `ClusterClient`."""
        self._shared = shared
        self._clock = clock
        self._tasks = tasks
        #: The known servers, and the leader.
        self.route = ServerRoute(servers)
        self._connections = ServerConnections(hello, self._learn_servers, tasks, tls, dialer)
        self._histories = histories
        #: The newest state that was seen. Its history is "" before the first answer.
        self.seen = Seen("", 0)
        #: Time of the last call of `_learn_servers`, in seconds of the event loop's clock.
        self._refreshed_at = 0.0

    async def connect(self, server: Address) -> Peer:
        """Returns the connection to a server. Raises ServerUnreachable or NotAdmitted."""
        return await self._connections.get(server)

    def close(self) -> None:
        self._connections.close("this client is closed")

    async def request(
        self,
        request: Request,
        kind: type[A],
        within: float,
        *,
        once: bool = False,
        attempt: float = ATTEMPT_TIMEOUT_S,
    ) -> A:
        """Sends a request, repeatedly if necessary, and returns its answer of type `kind`.

        With `once` a request whose outcome is unknown is not repeated, and the caller gets an error
        as soon as no server can carry it out. `within` is the timeout of all attempts, `attempt`
        that of one, in seconds.
        """
        body, deadline = messages.encode(request), self._now() + within
        #: Seconds that an attempt needs to get an answer for certain, even if that is an error.
        needs = ANSWER_RESERVE_S if once else 0.0
        for_leader = not _is_for_any_server(request)
        attempts = Attempts(writes=kind not in (Found, Changes))
        while True:
            address = self.route.choose(self._clock.ticks(), for_leader=for_leader)
            if pause := self.route.backoff_ms(self._clock.ticks(), address):
                await asyncio.sleep(min(pause / 1000, max(0, deadline - self._now())))
            left = deadline - self._now()
            try:
                return await self._try_server(
                    address, body, kind, left if once else min(left, attempt)
                )
            except OutcomeUnknown as error:
                if once:
                    raise
                attempts.add(error, address)
                self._on_failure(address)
            except (NoQuorum, NotLeader, Lagging) as error:
                attempts.add(error, address)
                self.route.skip(address)
            except (ServerUnreachable, Stopped, NotAdmitted) as error:
                attempts.add(error, address)
                self._on_failure(address)
            left = deadline - self._now()
            if left <= needs or (once and attempts.are_hopeless(self.route.servers)):
                raise attempts.error()
            await asyncio.sleep(min(left, RETRY_PAUSE_S * random.uniform(0.5, 1.0)))

    async def keep_alive(self, session: int, within: float) -> None:
        """Sends a keep-alive for a session to the leader, and follows redirects.

        Raises SessionUnknown if the session is over. Raises another error if no server confirmed
        it; the next call then tries another server.
        """
        body = messages.encode(KeepAlive(session))
        deadline = self._now() + within
        for _ in range(MAX_REDIRECTS):
            address = self.route.leader or self.route.current
            try:
                async with asyncio.timeout_at(deadline):
                    await self._try_server(
                        address, body, Done, min(KEEP_ALIVE_TIMEOUT_S, deadline - self._now())
                    )
                return
            except NotLeader as error:
                if not error.leader:
                    self.route.skip(address)
                    raise
                self.route.set_leader(host_and_port(error.leader))
            except NoQuorum:
                self.route.skip(address)
                raise
            except (ServerUnreachable, Stopped, OutcomeUnknown, NotAdmitted):
                self._on_failure(address)
                raise
            except TimeoutError:
                self._on_failure(address)
                raise ServerUnreachable("no server has responded in time") from None
        raise NotLeader("the leader changed during every attempt")

    async def _try_server(self, address: Address, body: bytes, kind: type[A], within: float) -> A:
        """Sends a request to one server. Returns its answer, or raises the error in it.

        Raises ServerUnreachable when the request was not sent, and OutcomeUnknown when it was sent
        and not answered.
        """
        shared = self._shared()
        connection = shared or await self._connections.get(address)
        if connection.closed:
            raise ServerUnreachable(f"the connection to {connection.peer} is lost")
        try:
            answer = await self.send(connection, body, within)
        except (ConnectionLost, RequestTimedOut) as error:
            raise OutcomeUnknown(
                f"the request may have been carried out, or still may be: {error}"
            ) from error
        self.route.on_success(address)
        if shared is None and self._now() - self._refreshed_at > REFRESH_INTERVAL_S:
            self._refreshed_at = self._now()
            self._tasks.create_task(self._refresh(connection))
        if not isinstance(answer, kind):
            raise ProtocolError(
                f"{connection.peer} sent the unexpected response {type(answer).__name__}"
            )
        self._note_revision(answer)
        return answer

    async def send(self, connection: Peer, body: bytes, within: float) -> Answer:
        """Sends a request over a connection. Returns the answer, or raises it if it is an error."""
        response = await connection.request(KeysRequest(body), max(within, 0.001))
        if not isinstance(response, KeysResponse):
            raise ProtocolError(
                f"{connection.peer} sent the unexpected response {type(response).__name__}"
            )
        answer = messages.decode_answer(response.body)
        if isinstance(answer, Failed):
            raise from_failed(answer)
        return answer

    async def _learn_servers(self, connection: Peer) -> None:
        """Requests the addresses of all servers and of the leader from a newly connected server,
        and checks its cluster history.
        """
        self._refreshed_at = self._now()
        answer = await self.send(connection, messages.encode(GetServers()), KEEP_ALIVE_TIMEOUT_S)
        if not isinstance(answer, ServerList):
            raise ProtocolError(
                f"{connection.peer} sent the unexpected response {type(answer).__name__}"
            )
        welcome = connection.greeting
        revision = welcome.revision if isinstance(welcome, Welcome) else 0
        if not self._histories.accept(answer.history, revision):
            connection.close(ABANDONED_HISTORY)
            raise WrongHistory(f"{connection.peer}: {ABANDONED_HISTORY}", answer.history, revision)
        if answer.history != self.seen.history:
            if self.seen.history:
                # the other servers may still serve the former history
                self._connections.keep_only(())
            self.seen = Seen(answer.history, 0)
        self.route.set_servers([host_and_port(each) for each in answer.servers])
        if answer.leader:
            self.route.set_leader(host_and_port(answer.leader))
        self._connections.keep_only((*self.route.servers, *filter(None, (self.route.leader,))))

    async def _refresh(self, connection: Peer) -> None:
        """Repeats `_learn_servers`, because another server may lead by now."""
        try:
            await self._learn_servers(connection)
        except GrampusError as error:
            log.info("the leader is unknown: %s", error)

    def _note_revision(self, answer: Answer) -> None:
        """Remembers the revision of an answer, so that later reads are not older."""
        match answer:
            case Found(revision) | Written(revision) | Deleted(revision) | TxnDone(revision):
                pass
            case Changes(until):
                revision = until
            case _:
                return
        if revision > self.seen.revision:
            self.seen = Seen(self.seen.history, revision)

    def _on_failure(self, address: Address) -> None:
        self.route.on_failure(self._clock.ticks(), address, random.random())

    def _now(self) -> float:
        return asyncio.get_running_loop().time()


def _is_for_any_server(request: Request) -> bool:
    """Returns True if any server can answer without asking the leader."""
    match request:
        case GetChanges():
            return True
        case GetKey() | GetRange():
            return request.view.stale
        case _:
            return False


class Attempts:
    """The results of the attempts of one request. They determine the error that the caller gets."""

    def __init__(self, *, writes: bool) -> None:
        self._writes = writes
        self._unknown: OutcomeUnknown | None = None
        self._answered: GrampusError | None = None
        #: The newest error of each server.
        self._last_errors: dict[Address, GrampusError] = {}

    def add(self, error: GrampusError, address: Address) -> None:
        self._last_errors[address] = error
        if isinstance(error, OutcomeUnknown):
            self._unknown = error
        elif self._answered is None or type(error) not in (ServerUnreachable, NotGreeted):
            # An answer of a server explains more than a server that is not reached.
            self._answered = error

    def are_hopeless(self, servers: Sequence[Address]) -> bool:
        """Returns True if a further attempt would fail, too: one server has had no majority for
        longer than an election takes, and each other one reports the same or cannot be reached.
        """
        errors = [self._last_errors.get(address) for address in servers]
        return any(isinstance(error, NoQuorum) for error in errors) and all(
            isinstance(error, NoQuorum | ServerUnreachable | NotAdmitted) for error in errors
        )

    def error(self) -> GrampusError:
        """Returns the error for the caller: for a write the worst possible outcome, for a read the
        last answer of a server.
        """
        if self._unknown is None:
            assert self._answered is not None
            return self._answered
        if self._writes:
            return self._unknown
        return self._answered or ServerUnreachable(f"no server responds in time: {self._unknown}")
