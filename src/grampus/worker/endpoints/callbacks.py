"""Offers the relay to each server, and calls back those that can't dial it.

`server/node_port/callbacks.py` is the other side. The relay takes over each new socket, so no
request passes through the worker, and open connections survive its restart.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable
from contextlib import suppress

from grampus.errors import GrampusError, ProtocolError, Refused
from grampus.protocol import CallBack, Message, OfferRelay, RelayChecked
from grampus.protocol.endpoints import CALLBACKS
from grampus.rpc.address import address
from grampus.rpc.client import ResponsesOnly
from grampus.rpc.dialer import describe
from grampus.rpc.wire.tickets import TICKET_MARK
from grampus.worker.link.routes import Peer, Routes
from grampus.worker.server_selection import Address

log = logging.getLogger("grampus.worker")

#: Seconds between two offers, and for the answer to one.
OFFER_S, ANSWER_S = 10.0, 6.0
#: The shortest and longest pause before a line is opened again, and the one after a refusal.
FIRST_RETRY_S, LAST_RETRY_S, REFUSED_S = 0.25, 2.0, 30.0
DIAL_S = 5.0
MAX_DIALS = 64
#: How long a new endpoint waits for the first answers of all servers, in seconds.
SETTLE_S = 5.0
#: A relay that was reachable counts as such until every way has failed for so many seconds.
PATIENCE_S = 10.0


class Line(ResponsesOnly[Message]):
    """The connection to one server, and how its gateways reach the relay."""

    def __init__(self, server: Address, owner: Callbacks) -> None:
        self._server, self._owner = server, owner
        #: None until the server has said so.
        self.is_direct: bool | None = None
        #: Why the line is down, and why the last callback has failed.
        self._line_problem = self._dial_problem = ""
        self._dials = 0
        self._is_closed = asyncio.Event()

    @property
    def problem(self) -> str:
        return "" if self.is_direct else self._line_problem or self._dial_problem

    @property
    def is_tried(self) -> bool:
        return self.is_direct is not None or bool(self._line_problem)

    async def run(self) -> None:
        pause_s = FIRST_RETRY_S
        async with asyncio.TaskGroup() as self._tasks:
            while True:
                try:
                    connection = await self._owner.routes.open_lane(self._server, CALLBACKS, self)
                    pause_s = FIRST_RETRY_S
                    await self._keep_offering(connection)
                except Refused:
                    # A server of an earlier release can only dial, and can't say if that works.
                    self.is_direct, pause_s = True, REFUSED_S
                except GrampusError as error:
                    self._line_problem = str(error)
                self._owner.has_news.set()
                await asyncio.sleep(pause_s)
                pause_s = min(2 * pause_s, LAST_RETRY_S)

    async def _keep_offering(self, connection: Peer) -> None:
        """Returns when the line is passed on, but no longer has to be."""
        try:
            while not (connection.passed_on_by and self._owner.routes.is_direct(self._server)):
                self._is_closed.clear()
                offer = OfferRelay(self._owner.address, self.is_direct is False)
                answer = await connection.request(offer, ANSWER_S)
                if not isinstance(answer, RelayChecked):
                    raise ProtocolError(f"OfferRelay got the response {type(answer).__name__}")
                if answer.problem and not offer.calls_back:
                    log.info(
                        "%s can't connect to %s (%s), so this worker calls it back",
                        address(*self._server), offer.address, answer.problem,
                    )  # fmt: skip
                self.is_direct, self._line_problem = not answer.problem, ""
                self._owner.has_news.set()
                with suppress(TimeoutError):
                    async with asyncio.timeout(OFFER_S):
                        await self._is_closed.wait()
        finally:
            connection.close("the relay isn't offered any more")

    def on_closed(self, connection: Peer, reason: str) -> None:
        self._is_closed.set()

    def on_messages(self, connection: Peer, batch: list[Message]) -> None:
        for message in batch:
            if not isinstance(message, CallBack):
                raise ProtocolError("this lane is only for CallBack")
            if self._dials < MAX_DIALS:  # Otherwise the gateway orders it again.
                self._dials += 1
                work = self._dial(message.ticket)
                try:
                    self._tasks.create_task(work)
                except RuntimeError:  # The line is closing.
                    work.close()

    async def _dial(self, ticket: bytes) -> None:
        try:
            async with asyncio.timeout(DIAL_S):
                call = await self._owner.routes.prepare_callback(self._server)
                call.preamble += TICKET_MARK + ticket
                with await call.open_socket() as sock:
                    self._owner.adopt(sock)
            self._dial_problem = ""
        except (OSError, GrampusError) as error:
            if isinstance(error, OSError):
                self._owner.routes.on_failed(self._server)
            problem = f"{address(*self._server)}: {describe(error) or 'no response'}"
            if not self._dial_problem:
                log.warning("a gateway can't be called back at %s", problem)
            self._dial_problem = problem
        finally:
            self._dials -= 1


class Callbacks:
    def __init__(
        self, routes: Routes, address: str, adopt: Callable[[socket.socket], None]
    ) -> None:
        """The relay listens at `address`. `adopt` gives it a socket, or raises OSError."""
        self.routes, self.address, self.adopt = routes, address, adopt
        self.has_news = asyncio.Event()
        self._lines: dict[Address, Line] = {}
        self._settles_at = asyncio.get_running_loop().time() + SETTLE_S
        self._was_reached = False
        self._failing_since: float | None = None

    async def run(self) -> None:
        """Keeps a line to each server until it is cancelled."""
        tasks: dict[Address, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                servers = set(self.routes.servers)
                for server in servers - tasks.keys():
                    self._lines[server] = Line(server, self)
                    tasks[server] = group.create_task(self._lines[server].run())
                for server in tasks.keys() - servers:
                    tasks.pop(server).cancel()
                    del self._lines[server]
                await asyncio.sleep(LAST_RETRY_S)

    async def find_problem(self, is_connected: bool) -> str:
        """Returns why no gateway can reach the relay, or "". An outage of the servers, in which the
        worker isn't connected, doesn't count against its endpoints."""
        lines = self._lines.values()
        with suppress(TimeoutError):
            async with asyncio.timeout_at(self._settles_at):
                while not self._is_settled():
                    self.has_news.clear()
                    await self.has_news.wait()
        if not (is_connected and lines and all(each.problem for each in lines)):
            self._was_reached, self._failing_since = True, None
            return ""
        now = asyncio.get_running_loop().time()
        self._failing_since = self._failing_since or now
        if self._was_reached and now < self._failing_since + PATIENCE_S:
            return ""
        return (
            f"no gateway reaches its worker at {self.address}, and the worker can't call them"
            f" back: {min(each.problem for each in lines)}"
        )

    def _is_settled(self) -> bool:
        lines = self._lines.values()
        are_all_tried = bool(lines) and all(each.is_tried for each in lines)
        return are_all_tried or any(each.is_direct for each in lines)
