"""Accepts connections and performs their TLS handshakes.

Only a few handshakes run at a time, each with a deadline; further clients wait in the kernel's
queue. At most three quarters of the handshakes may be with clients of one network. The next client
of that network has to wait until one of them ends, which is normally soon, and the kernel's queue
waits, too. If the oldest of these handshakes has taken half of its timeout, the waiting client is
disconnected instead, so that clients of other networks are accepted.

A handshake takes milliseconds of the thread that also runs Raft. So several iterations of the event
loop pass between the beginnings of two. They take almost no time unless there are messages on open
connections, whose answers need several iterations. A client that has given up while it waited gets
no handshake.

A failed handshake causes one line in the log. After a successful one, the client still has to send
its Hello.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from typing import Any

from grampus.rpc.address import address
from grampus.rpc.network_fairness import NetworkFairness
from grampus.rpc.tls_errors import client_fault
from grampus.rpc.wire.tickets import AcceptStream, read_ticket

log = logging.getLogger("grampus.rpc")

#: Seconds without accepting connections after the process ran out of file descriptors.
_PAUSE_S = 1.0
#: Connections that are accepted in one iteration of the event loop.
_ACCEPTED_PER_TURN = 64
#: Iterations of the event loop from the beginning of one handshake to the next.
TURNS_PER_HANDSHAKE = 6
#: States of a TCP socket whose other side has closed it: TCP_CLOSE and TCP_CLOSE_WAIT.
_HUNG_UP = (7, 8)
#: A handshake counts as stalled after its timeout divided by this.
_STALLED_DIVISOR = 2


class Handshakes:
    """Accepts connections on one listening socket, which the caller keeps and closes.

    Handshakes run in `tasks`. `timeout` and `linger` are in seconds.
    """

    def __init__(
        self,
        listener: socket.socket,
        context: ssl.SSLContext,
        connection: Callable[[], asyncio.Protocol],
        tasks: asyncio.TaskGroup,
        *,
        timeout: float,
        linger: float,
        max_handshakes: int,
        log_failures: bool = True,
        accept_stream: AcceptStream | None = None,
    ) -> None:
        self._accept_stream = accept_stream
        self._listener = listener
        self._context = context
        self._connection = connection
        self._tasks = tasks
        self._timeout = timeout
        self._linger = linger
        self._log_failures = log_failures
        self._max_handshakes = max_handshakes
        self._loop = asyncio.get_running_loop()
        self._under_way: dict[asyncio.Task[None], socket.socket] = {}
        self._max_of_one_network = max(1, max_handshakes * 3 // 4)
        self._fairness: NetworkFairness[asyncio.Task[None]] = NetworkFairness()
        #: An accepted client that waits, because its network has too many handshakes: socket, host,
        #: address.
        self._next: tuple[socket.socket, str, str] | None = None
        self._pause_timer: asyncio.TimerHandle | None = None
        self._accepting = False
        self._is_giving_way = False
        self._closed = False
        self._read_buffer = bytearray()

    def start(self) -> None:
        self._set_accepting(True)

    async def close(self) -> None:
        """Stops accepting connections and ends the running handshakes."""
        self._closed = True
        self._set_accepting(False)
        if self._pause_timer is not None:
            self._pause_timer.cancel()
        if self._next is not None:
            self._next[0].close()
            self._next = None
        for sock in self._under_way.values():
            _shut_down(sock)
        if self._under_way:
            await asyncio.wait(list(self._under_way))

    def _set_accepting(self, accepting: bool) -> None:
        if accepting == self._accepting:
            return
        self._accepting = accepting
        if accepting:
            self._loop.add_reader(self._listener.fileno(), self._accept_connections)
        else:
            self._loop.remove_reader(self._listener.fileno())

    def _accept_connections(self) -> None:
        """Accepts clients from the kernel's queue, beginning with one that was accepted before and
        had to wait.
        """
        before = len(self._under_way)
        for _ in range(_ACCEPTED_PER_TURN):
            if self._next is not None and not self._start_handshake(*self._next):
                self._set_accepting(False)
                return
            if len(self._under_way) > before:
                self._give_way(TURNS_PER_HANDSHAKE)
                return
            if len(self._under_way) >= self._max_handshakes:
                self._set_accepting(False)
                return
            try:
                sock, peer = self._listener.accept()
            except (BlockingIOError, InterruptedError, ConnectionAbortedError):
                return
            except OSError as error:
                log.error("connections cannot be accepted at the moment: %s", error)
                self._set_accepting(False)
                self._pause(_PAUSE_S)
                return
            if _has_hung_up(sock):
                sock.close()
                continue
            sock.setblocking(False)
            self._next = (sock, peer[0], address(peer[0], peer[1]))

    def _start_handshake(self, sock: socket.socket, host: str, peer: str) -> bool:
        """Starts the handshake with a client, or disconnects the client. Returns False if neither
        was done, because the client has to wait.
        """
        now = self._loop.time()
        if self._fairness.count(host) >= self._max_of_one_network:
            slow = (
                (self._fairness.oldest_since(host) or now) + self._timeout / _STALLED_DIVISOR - now
            )
            if slow > 0:
                self._pause(slow)
                return False
            log.debug(
                "connection to %s closed: %d handshakes from its network make no progress",
                peer,
                self._max_of_one_network,
            )
            sock.close()
        else:
            work = self._handshake(sock, peer)
            try:
                task = self._tasks.create_task(work)
            except RuntimeError:
                # The owner of the tasks is closing.
                work.close()
                sock.close()
            else:
                self._under_way[task] = sock
                self._fairness.add(task, host, now)
                task.add_done_callback(self._on_done)
        self._next = None
        return True

    def _give_way(self, turns: int) -> None:
        """Accepts no client for this many iterations of the event loop."""
        self._is_giving_way = turns > 0
        if self._is_giving_way:
            self._set_accepting(False)
            self._loop.call_soon(self._give_way, turns - 1)
        else:
            self._resume()

    def _pause(self, seconds: float) -> None:
        """Calls `_resume` after this many seconds."""
        if self._pause_timer is not None:
            self._pause_timer.cancel()
        self._pause_timer = self._loop.call_later(seconds, self._resume)

    def _on_done(self, task: asyncio.Task[None]) -> None:
        del self._under_way[task]
        self._fairness.remove(task)
        self._resume()

    def _resume(self) -> None:
        if not self._closed and not self._is_giving_way:
            self._set_accepting(True)
            if self._next is not None:
                self._accept_connections()

    async def _handshake(self, sock: socket.socket, peer: str) -> None:
        """Performs the handshake of one client and hands the connection over."""
        deadline = self._loop.time() + self._timeout
        try:
            if self._accept_stream is not None and (ticket := await self._read_ticket(sock)):
                self._accept_stream(ticket, sock)
                return
            transport, _ = await self._loop.connect_accepted_socket(
                self._connection,
                sock,
                ssl=self._context,
                ssl_handshake_timeout=max(deadline - self._loop.time(), self._timeout / 2),
                ssl_shutdown_timeout=self._linger,
            )
        except OSError as error:
            if self._log_failures and not self._closed:
                log.warning(
                    "connection to %s closed in the TLS handshake: %s", peer, client_fault(error)
                )
        else:
            self._share_read_buffer(transport)

    async def _read_ticket(self, sock: socket.socket) -> bytes | None:
        """Fails as a handshake does: it closes the socket, and raises OSError."""
        try:
            async with asyncio.timeout(self._timeout):
                return await read_ticket(sock)
        except TimeoutError:
            sock.close()
            raise ConnectionAbortedError from None
        except BaseException:
            sock.close()
            raise

    def _share_read_buffer(self, transport: asyncio.BaseTransport) -> None:
        """Makes a connection use the same read buffer as all others.

        asyncio gives each TLS connection 256 KiB, which is 750 MiB for a thousand workers, and has
        no option for that. It copies the data out of the buffer right after each read, so one is
        enough. Nothing happens if a version of Python has other attributes.
        """
        protocol: Any = getattr(transport, "_ssl_protocol", None)
        own = getattr(protocol, "_ssl_buffer", None)
        if isinstance(own, bytearray) and hasattr(protocol, "_ssl_buffer_view"):
            self._read_buffer = self._read_buffer or own
            protocol._ssl_buffer = self._read_buffer
            protocol._ssl_buffer_view = memoryview(self._read_buffer)


def _has_hung_up(sock: socket.socket) -> bool:
    try:
        return sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] in _HUNG_UP
    except OSError:
        return False


def _shut_down(sock: socket.socket) -> None:
    try:
        sock.shutdown(socket.SHUT_RDWR)
    except OSError:
        # The other side or the end of the handshake closed it first.
        pass
