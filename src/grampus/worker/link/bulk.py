"""Keeps the bulk connection of a worker, which follows the control connection to the leader.

In a large cluster it is opened only when either side needs it.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable

from grampus.errors import GrampusError, ServerUnreachable
from grampus.protocol import Message
from grampus.rpc.connection import Connection
from grampus.rpc.wire.calls import RequestTimedOut
from grampus.worker.server_selection import FIRST_PAUSE_S, MAX_PAUSE_S, Address

log = logging.getLogger("grampus.worker")

Peer = Connection[Message]
#: Seconds without any response after which the connection is replaced. On a slow network, one piece
#: of a blob may take this long, while the requests behind it time out.
MAX_SILENCE_S = 60
_MOVED = "the worker has registered at another server"


class BulkConnection:
    def __init__(
        self,
        connect: Callable[[Address], Awaitable[Peer]],
        draw_delay: Callable[[], float],
        is_on_demand: Callable[[], bool],
    ) -> None:
        """`draw_delay` returns the seconds to wait before each try to connect."""
        self._connect = connect
        self._draw_delay = draw_delay
        self._is_on_demand = is_on_demand
        self.connection: Peer | None = None
        #: Server of the current or last registration. `_home_changed` is set when it changes.
        self.home: Address | None = None
        self._home_changed = asyncio.Event()
        #: How often it has changed.
        self.moves = 0
        self._is_connected = asyncio.Event()
        self._is_wanted = asyncio.Event()
        #: When the first request since the last response was sent, in seconds of the event loop.
        self._waits_since: float | None = None

    @property
    def is_open(self) -> bool:
        return self.connection is not None and not self.connection.closed

    def want(self) -> None:
        """Makes `run` open the connection, unless it is open."""
        if not self.is_open:
            self._is_wanted.set()

    def set_home(self, home: Address, local_host: str) -> None:
        """Follows a new control connection, which leads from `local_host` to `home`."""
        if home != self.home:
            self.home = home
            self.moves += 1
            if self.connection is not None:
                self.connection.close(_MOVED)
            self._home_changed.set()
        elif (old := self.connection) and (old.local_host != local_host or old.retransmissions):
            old.close("the network has changed")

    def on_closed(self) -> None:
        self.connection = self._waits_since = None
        self._is_connected.clear()

    async def request(self, message: Message, timeout_s: float) -> Message:
        """See `ServerLink.request`."""
        self.want()
        try:
            async with asyncio.timeout(timeout_s):
                await self._is_connected.wait()
        except TimeoutError:
            raise ServerUnreachable("no server is connected") from None
        if self.connection is None:
            raise ServerUnreachable("no server is connected")
        return await self._send(self.connection, message, timeout_s)

    async def _send(self, connection: Peer, message: Message, timeout_s: float) -> Message:
        """Closes a connection that brings no responses. TCP doesn't notice that if a proxy on the
        way acknowledges the data."""
        now = asyncio.get_running_loop().time
        if self._waits_since is None:
            self._waits_since = now()
        try:
            response = await connection.request(message, timeout_s)
        except RequestTimedOut:
            if self._waits_since is not None and now() - self._waits_since >= MAX_SILENCE_S:
                connection.close(f"no request got a response for {MAX_SILENCE_S} s")
            raise
        except GrampusError:
            self._waits_since = None
            raise
        self._waits_since = None
        return response

    async def run(self) -> None:
        """Keeps the connection to `home` open until cancelled."""
        wait, logged = FIRST_PAUSE_S, False
        await self._home_changed.wait()
        while True:
            if delay := self._draw_delay():
                # The registrations of other workers are more urgent.
                await asyncio.sleep(delay)
            if self._is_on_demand():
                await self._is_wanted.wait()
            self._home_changed.clear()
            home = self.home
            assert home is not None
            try:
                connection = self.connection = await self._connect(home)
                self._is_connected.set()
                wait, logged = FIRST_PAUSE_S, False
                if home != self.home:
                    connection.close(_MOVED)
                else:
                    self._is_wanted.clear()
                reason = await connection.wait_closed()
            except GrampusError as error:
                reason = str(error)
            if not logged:
                # It is normal that it follows the control connection to another server.
                level = logging.WARNING if home == self.home else logging.INFO
                log.log(level, "bulk connection: %s", reason)
                logged = True
            try:
                async with asyncio.timeout(wait * random.uniform(0.5, 1.0)):
                    await self._home_changed.wait()
                wait = FIRST_PAUSE_S
            except TimeoutError:
                wait = min(2 * wait, MAX_PAUSE_S)
