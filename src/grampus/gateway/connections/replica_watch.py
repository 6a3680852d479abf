"""Detects replicas of models that do not respond, and sends their requests to other replicas.

Only replicas with open requests are watched. `core/silence.py` has the rules.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, cast

from grampus.domain.service import service_path
from grampus.gateway.connections.endpoint_connection import MAX_HEAD_BYTES, EndpointConnection
from grampus.gateway.connections.interfaces import Asker
from grampus.gateway.core.concurrency import read_concurrency
from grampus.gateway.core.replica_selection import Replica
from grampus.gateway.core.silence import ASK_AFTER, LOOK_INTERVAL_S, Finding, Silence

#: Timeout of a liveness request, in s.
ANSWER_TIMEOUT_S = ASK_AFTER * LOOK_INTERVAL_S
EndpointReplica = Replica[EndpointConnection]
#: Opens a connection of this protocol to a replica. Raises OSError.
Connect = Callable[[EndpointReplica, Callable[[], "Question"]], Coroutine[Any, Any, "Question"]]


class ReplicaWatch:
    def __init__(
        self,
        connect: Connect,
        start: Callable[[Coroutine[Any, Any, None]], None],
        now: Callable[[], float],
        connections: Iterable[EndpointConnection],
    ) -> None:
        """`connections` is the set of open connections to endpoints, which others keep current."""
        self._connect = connect
        self._start = start
        self._now = now
        self._connections = connections
        self._silences: dict[EndpointReplica, Silence] = {}

    def add(self, replica: EndpointReplica) -> None:
        """Watches the replica until it has no open requests."""
        replica.needs_watch = False
        if not self._silences:
            self._start(self._run())
        self._silences[replica] = Silence()

    def close(self) -> None:
        self._silences.clear()

    async def _run(self) -> None:
        while self._silences:
            await asyncio.sleep(LOOK_INTERVAL_S)
            for replica, silence in list(self._silences.items()):
                self._look(replica, silence)

    def _look(self, replica: EndpointReplica, silence: Silence) -> None:
        # A next version that was rejected may still have open requests, and hang until it is
        # killed.
        is_over = replica.is_gone and not (replica.is_next and replica.open)
        if is_over or not (replica.open or replica.is_silent):
            del self._silences[replica]
            replica.needs_watch = not replica.is_gone
            return
        if replica.is_next:
            for exchange in self._exchanges(replica):
                exchange.on_look()
        match silence.look(replica.heard):
            case Finding.FINE:
                pass
            case Finding.DOUBTFUL:
                self._start(self._ask(replica))
            case Finding.SILENT:
                replica.is_silent = True
                for exchange in self._exchanges(replica):
                    exchange.on_silent()

    def _exchanges(self, replica: EndpointReplica) -> list[Asker]:
        """Returns the requests that the replica has not answered completely."""
        return [
            connection.exchange
            for connection in self._connections
            if connection.replica is replica and connection.exchange is not None
        ]

    async def _ask(self, replica: EndpointReplica) -> None:
        with contextlib.suppress(OSError):
            await self.check(replica)

    async def check(self, replica: EndpointReplica) -> None:
        """Sends a liveness request to a replica of a model. Raises OSError if it fails."""
        path = service_path(replica.view.workflow).encode()
        async with asyncio.timeout(ANSWER_TIMEOUT_S):
            question = await self._connect(replica, Question)
            try:
                head = await question.ask(
                    b"GET %b/live HTTP/1.1\r\nHost: gateway\r\n%b\r\n" % (path, replica.added)
                )
            finally:
                question.transport.abort()
        replica.heard = self._now()
        replica.is_silent = False
        replica.on_announced(read_concurrency(head))
        replica.offer_room()


class Question(asyncio.Protocol):
    """A connection for one liveness request. Only the head of its answer is read."""

    transport: asyncio.Transport

    def __init__(self) -> None:
        self._received = b""
        self._head: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    async def ask(self, request: bytes) -> bytes:
        """Sends the request, and returns the head of an answer with a status below 400. Raises
        OSError for other answers, and if the connection ends."""
        self.transport.write(request)
        head = await self._head
        if head[9:10] not in (b"2", b"3"):
            raise ConnectionError("the replica does not live")
        return head

    def data_received(self, data: bytes) -> None:
        if self._head.done():
            return
        self._received += data
        if b"\r\n\r\n" in self._received or len(self._received) > MAX_HEAD_BYTES:
            self._head.set_result(self._received)

    def connection_lost(self, error: Exception | None) -> None:
        if not self._head.done():
            self._head.set_result(b"")
