"""Passes on the connections of workers that can't reach another server.

An admitted worker asks for a *passage*, and gets a ticket for one connection. This server then only
copies bytes. TLS runs between the worker and the target, so the target checks the worker's own
certificate, and only the leader confirms leases.

A passage leads to the node port of a member, which trusts no address. The API does trust
its proxies, so nothing is copied to it: it takes over the socket, and sees the worker's address.

Raft shares the event loop, the network and the target's handshakes with passages, hence the limits.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections import Counter
from collections.abc import Awaitable, Callable, Collection

from grampus.errors import Overloaded, ProtocolError, Refused, ServerUnreachable
from grampus.protocol import Hello, Message, OpenPassage, PassageGrant
from grampus.protocol.session import OWN_API
from grampus.rpc.address import host_and_port
from grampus.rpc.connection import Connection
from grampus.rpc.dialer import DIRECT, describe
from grampus.rpc.file_limits import file_limit
from grampus.rpc.limits import set_socket_options
from grampus.rpc.wire.pipe import Pipe, PipeEnd
from grampus.rpc.wire.tickets import TICKET_BYTES

MAX_PASSAGES, MAX_PER_WORKER = 2048, 256
#: The share of these limits above which callbacks are refused, so that visitors cost no lease.
CALLBACK_SHARE = 0.75
#: Passages to one server that may be in their handshake. It allows one address three times as many.
MAX_OPENING = 16
#: Seconds to wait for a turn, to reach the target, and for the worker to use its ticket.
TURN_S, CONNECT_S, TICKET_S = 1.0, 1.0, 5.0
#: The rate of all passages together. Each read counts as MIN_COST bytes or more.
BYTES_PER_S, MIN_COST = 100e6, 8192
#: They may be ahead of that rate by so many seconds.
BURST_S = 0.01
#: After a short read, such as a keep-alive, a passage pauses for at most so many seconds.
MAX_SHORT_PAUSE_S = 0.05


class _Passage:
    def __init__(
        self, worker: str, target: str, charge: Callable[[int], float], on_end: Callable[[], None]
    ) -> None:
        self.worker, self.target, self._charge = worker, target, charge
        self.pipe = Pipe(self._on_data, on_end)
        self.is_claimed = False
        #: The turn that it holds until the target has answered the handshake and one message.
        self.turn: asyncio.Semaphore | None = None
        self._answers, self._is_asked = 0, False

    def _on_data(self, end: PipeEnd, size: int) -> float:
        self._answers += self._is_asked and end is self.pipe.far
        self._is_asked = end is self.pipe.near
        if self._answers >= 2:
            self.end_turn()
        return self._charge(size)

    def end_turn(self) -> None:
        if self.turn is not None:
            self.turn.release()
            self.turn = None

    def on_ticket_expired(self) -> None:
        self.end_turn()
        if not self.is_claimed:
            self.pipe.abort()


class Passages:
    """The handler of the lane PASSAGES, on which only workers may be admitted."""

    def __init__(
        self, own: str, servers: Callable[[], Collection[str]], tasks: asyncio.TaskGroup
    ) -> None:
        """`own` and `servers` are HOST:PORT of node ports, as the members advertise them."""
        self._own, self._servers, self._tasks = own, servers, tasks
        #: Hands a socket to the API; None until that is open.
        self.to_api: Callable[[socket.socket], Awaitable[None]] | None = None
        self._by_ticket: dict[bytes, _Passage] = {}
        self._by_worker: Counter[str] = Counter()
        self._turns: dict[str, asyncio.Semaphore] = {}
        #: When the bytes copied so far are paid for, in seconds of the event loop.
        self._paid_at = 0.0

    async def open(self, worker: str, target: str, is_callback: bool = False) -> PassageGrant:
        """Raises Refused, Overloaded and ServerUnreachable."""
        if target == self._own:
            return PassageGrant(b"")
        self._check(worker, target, CALLBACK_SHARE if is_callback else 1)
        ticket = os.urandom(TICKET_BYTES)
        passage = _Passage(worker, target, self._charge, lambda: self._forget(ticket))
        self._by_ticket[ticket] = passage
        self._by_worker[worker] += 1
        try:
            if target != OWN_API:
                await self._take_turn(passage)
                await _connect(passage)
        except BaseException:
            passage.pipe.abort()
            raise
        asyncio.get_running_loop().call_later(TICKET_S, passage.on_ticket_expired)
        return PassageGrant(ticket)

    def _check(self, worker: str, target: str, share: float) -> None:
        if target != OWN_API and target not in self._servers():
            raise Refused(f"{target!r} is not a server of this cluster")
        if target == OWN_API and self.to_api is None:
            raise ServerUnreachable("its API isn't open yet")
        if (count := self._by_worker[worker]) >= share * MAX_PER_WORKER:
            raise Overloaded(f"it already passes on {count} connections of this worker")
        # Each takes two files, and an eighth of the files is enough for them.
        if (count := len(self._by_ticket)) >= share * min(MAX_PASSAGES, file_limit() // 16):
            raise Overloaded(f"it already passes on {count} connections")

    async def _take_turn(self, passage: _Passage) -> None:
        turns = self._turns.setdefault(passage.target, asyncio.Semaphore(MAX_OPENING))
        try:
            async with asyncio.timeout(TURN_S):
                await turns.acquire()
        except TimeoutError:
            raise Overloaded(f"it is already opening {MAX_OPENING} connections") from None
        passage.turn = turns

    def _forget(self, ticket: bytes) -> None:
        passage = self._by_ticket.pop(ticket)
        passage.end_turn()
        self._by_worker[passage.worker] -= 1
        if not self._by_worker[passage.worker]:
            del self._by_worker[passage.worker]

    def _charge(self, size: int) -> float:
        """Returns the seconds for which a passage pauses after reading `size` bytes."""
        now = asyncio.get_running_loop().time()
        if size < MIN_COST and self._paid_at > now + MAX_SHORT_PAUSE_S:
            return MAX_SHORT_PAUSE_S
        self._paid_at = max(self._paid_at, now - BURST_S) + max(size, MIN_COST) / BYTES_PER_S
        return max(self._paid_at - now, 0)

    def claim(self, ticket: bytes) -> _Passage | None:
        """Uses up a ticket. Returns None if it isn't valid."""
        passage = self._by_ticket.get(ticket)
        if passage is None or passage.is_claimed:
            return None
        passage.is_claimed = True
        return passage

    def accept(self, ticket: bytes, sock: socket.socket) -> bool:
        """Takes over a connection, or returns False if the ticket belongs to no passage."""
        if (passage := self.claim(ticket)) is None:
            return False
        work = self._attach(passage, sock)
        try:
            self._tasks.create_task(work)
        except RuntimeError:  # The server is stopping.
            work.close()
            sock.close()
            passage.pipe.abort()
        return True

    async def _attach(self, passage: _Passage, sock: socket.socket) -> None:
        pipe = passage.pipe
        try:
            if passage.target == OWN_API and self.to_api is not None:
                await self.to_api(sock)
            else:
                set_socket_options(sock)
                if pipe.far.transport is not None:
                    set_socket_options(pipe.far.transport.get_extra_info("socket"))
                await asyncio.get_running_loop().connect_accepted_socket(lambda: pipe.near, sock)
                return
        except OSError:
            sock.close()
        pipe.abort()

    def close(self) -> None:
        for passage in list(self._by_ticket.values()):
            passage.pipe.abort()

    async def on_request(self, connection: Connection[Message], message: Message) -> Message:
        hello = connection.greeting
        if not (isinstance(message, OpenPassage) and isinstance(hello, Hello)):
            raise ProtocolError("this lane is only for OpenPassage")
        return await self.open(hello.node, message.target, message.is_callback)

    def on_messages(self, connection: Connection[Message], batch: list[Message]) -> None:
        raise ProtocolError("this lane is only for OpenPassage")

    def on_closed(self, connection: Connection[Message], reason: str) -> None:
        """Its passages stay. Their targets close them if the worker is removed."""


async def _connect(passage: _Passage) -> None:
    call = await DIRECT.prepare(*host_and_port(passage.target))
    try:
        async with asyncio.timeout(CONNECT_S):
            await call.open(lambda: passage.pipe.far)
    except OSError as error:
        why = call.late(CONNECT_S) if isinstance(error, TimeoutError) else describe(error)
        raise ServerUnreachable(call.fail(why)) from error
