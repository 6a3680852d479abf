"""Listens for connections and admits those whose Hello is accepted by `greet`.

A client that was not admitted yet must cost little and must not disturb others. Its Hello has to be
short, and has to arrive before a timeout. Only a few such clients are connected at a time. If there
are more, the oldest one from the network with the most of them is disconnected. A client that
violates the protocol is disconnected with one line in the log.
"""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, Generic, TypeVar

from grampus.errors import GrampusError, ProtocolError, UsageError
from grampus.rpc.address import address, resolve
from grampus.rpc.connection import Connection, Handler
from grampus.rpc.limits import Limits
from grampus.rpc.network_fairness import NetworkFairness
from grampus.rpc.subject import Subject
from grampus.rpc.wire.codec import Codec
from grampus.rpc.wire.send_buffer import LINGER_S
from grampus.rpc.wire.tickets import TICKET_BYTES, TICKET_MARK, AcceptStream
from grampus.rpc.wire.tls_handshakes import Handshakes

if TYPE_CHECKING:
    from grampus.rpc.tls import Tls

M = TypeVar("M")

#: Connections that asyncio accepts in one iteration of the event loop. This must be less than the
#: allowed number of clients without a Hello. Otherwise, in a burst of legitimate clients, some
#: would be rejected before their Hello was read.
_ACCEPTED_PER_TURN = 16
#: Length of the kernel's queue of connections that are not accepted yet.
_BACKLOG = 4096


class CannotListen(GrampusError):
    """The server cannot listen at the address."""

    exit_code = 4


class HelloGate(Generic[M]):
    """The `Owner` of a server's connections: keeps a list of them, and admits clients by their
    Hello.
    """

    def __init__(
        self,
        greet: Callable[[M, str, Subject | None], tuple[M, bool, int]],
        opened: Callable[[Connection[M]], None] | None,
        hello_timeout: float,
        max_connections: int,
        max_unidentified: int,
    ) -> None:
        self._greet = greet
        self._opened = opened
        self._hello_timeout = hello_timeout
        self._max_connections = max_connections
        self._max_unidentified = max_unidentified
        self._connections: dict[Connection[M], None] = {}
        self._hello_timers: dict[Connection[M], asyncio.TimerHandle] = {}
        self._fairness: NetworkFairness[Connection[M]] = NetworkFairness()
        self._closed = False
        #: True after a rejection, until a client is within the limits again, so that only the first
        #: rejection is logged.
        self._overflow_logged = False
        self._timeout_logged = False

    @property
    def greeted(self) -> list[Connection[M]]:
        return [c for c in self._connections if c.opened and not c.closed]

    def close(self, reason: str) -> list[Connection[M]]:
        """Closes all connections, and every later one. Returns those whose end has to be
        awaited.
        """
        self._closed = True
        connections = list(self._connections)
        for connection in connections:
            connection.close(reason)
        return connections

    def on_connected(self, connection: Connection[M]) -> None:
        if self._closed:
            connection.close("the server stops")
        elif len(self._connections) >= self._max_connections:
            self._reject(connection, f"there are {self._max_connections} connections already")
        else:
            self._await_hello(connection)

    def _await_hello(self, connection: Connection[M]) -> None:
        """Keeps the connection until it has sent its Hello, or until the timeout."""
        loop = asyncio.get_running_loop()
        self._connections[connection] = None
        self._hello_timers[connection] = loop.call_later(
            self._hello_timeout, self._on_hello_timeout, connection
        )
        self._fairness.add(connection, connection.host, loop.time())
        if len(self._fairness) > self._max_unidentified:
            others = f"{self._max_unidentified} others have not said Hello yet either"
            self._reject(self._fairness.next_to_remove(), others)
        else:
            self._overflow_logged = False

    def _on_hello_timeout(self, connection: Connection[M]) -> None:
        """Disconnects a client that has sent nothing. Logs one warning until a client says Hello,
        because health checks and port scans connect again and again."""
        reason = f"no Hello within {self._hello_timeout:g} s"
        connection.abort(reason, warn=not self._timeout_logged)
        self._timeout_logged = True

    def _reject(self, connection: Connection[M], reason: str) -> None:
        """Disconnects a client. Logs one warning for a whole series of rejections."""
        self._fairness.remove(connection)
        connection.abort(reason, warn=not self._overflow_logged)
        self._overflow_logged = True

    def on_first_message(self, connection: Connection[M], message: M) -> None:
        self._hello_timers.pop(connection).cancel()
        self._fairness.remove(connection)
        self._timeout_logged = False
        if connection.unread:
            raise ProtocolError("it sent more before its Hello was answered")
        answer, accepted, frame_limit = self._greet(message, connection.peer, connection.subject)
        connection.send(answer)
        if not accepted:
            connection.fail(f"refused: {answer}")
            return
        connection.open(frame_limit)
        if self._opened is not None:
            self._opened(connection)

    def on_connection_lost(self, connection: Connection[M], reason: str) -> None:
        self._connections.pop(connection, None)
        if (timer := self._hello_timers.pop(connection, None)) is not None:
            timer.cancel()
        self._fairness.remove(connection)


class _PlainConnection(Connection[M]):
    """Without TLS, a connection may begin with a ticket too. On loopback, that arrives whole."""

    accept_stream: AcceptStream | None = None

    def data_received(self, data: bytes) -> None:
        accept, self.accept_stream = self.accept_stream, None
        is_ticket = data.startswith(TICKET_MARK) and len(data) == len(TICKET_MARK) + TICKET_BYTES
        if accept is None or self._transport is None or not is_ticket:
            super().data_received(data)
            return
        sock = self._transport.get_extra_info("socket").dup()
        self.abort("it has a ticket", warn=False)
        accept(data.removeprefix(TICKET_MARK), sock)


class Server(Generic[M]):
    """Listens at one address and passes the messages of admitted clients to a Handler.

    `greet(hello, peer, subject)` decides about a client. It returns the answer, whether the client
    is admitted, and the longest frame in bytes for both directions from then on. `subject` comes
    from the client's certificate; it is None without a certificate, and without TLS. `greet` is
    called once per connection, must not block, and must compare secrets with hmac.compare_digest.
    The answer to a rejected Hello is logged.

    `on_opened` is called for each admitted connection, whose `greeting` is the Hello. Request
    handlers run in `tasks`, which must outlive the server. Timeouts are in seconds, `hello_limit`
    is in bytes. Without `tls` the address must be a loopback one.
    """

    def __init__(
        self,
        codec: Codec[M],
        handler: Handler[M],
        greet: Callable[[M, str, Subject | None], tuple[M, bool, int]],
        tasks: asyncio.TaskGroup,
        *,
        on_opened: Callable[[Connection[M]], None] | None = None,
        hello_limit: int = 1024,
        hello_timeout: float = 5.0,
        limits: Limits = Limits(),  # noqa: B008, a frozen value
        max_connections: int = 1024,
        max_unidentified: int = 64,
        tls: Tls | None = None,
        log_failed_handshakes: bool = True,
        accept_stream: AcceptStream | None = None,
    ) -> None:
        self._accept_stream = accept_stream
        self._codec = codec
        self._handler = handler
        self._tasks = tasks
        self._hello_limit = hello_limit
        self._limits = limits
        self._gate = HelloGate(greet, on_opened, hello_timeout, max_connections, max_unidentified)
        self._hello_timeout = hello_timeout
        self._max_unidentified = max_unidentified
        self._tls = tls
        self._log_failed_handshakes = log_failed_handshakes
        self._server: asyncio.Server | None = None
        self._socket: socket.socket | None = None
        self._handshakes: Handshakes | None = None
        self._port = 0

    @property
    def port(self) -> int:
        """The port on which the server listens; 0 before `start`."""
        return self._port

    @property
    def connections(self) -> list[Connection[M]]:
        """The admitted connections, oldest first."""
        return self._gate.greeted

    async def start(self, host: str, port: int) -> None:
        """Starts to listen. With `port` 0 the system chooses a free port.

        Raises UsageError for an address that is not a loopback one, unless there is TLS, and
        CannotListen.
        """
        sock = _listen((await resolve(host, encrypted=self._tls is not None))[0], port)
        try:
            if self._tls is not None:
                self._start_tls(sock, self._tls)
            else:
                self._server = await asyncio.get_running_loop().create_server(
                    self._plain_connection, sock=sock, backlog=_ACCEPTED_PER_TURN
                )
        except BaseException:
            sock.close()
            raise
        # asyncio uses one number for its iterations and for the kernel's queue, which may be
        # longer.
        sock.listen(_BACKLOG)
        self._port = sock.getsockname()[1]

    def _start_tls(self, sock: socket.socket, tls: Tls) -> None:
        if tls.server is None:
            raise UsageError("the certificate of a worker cannot be used by a server")
        self._socket = sock
        self._handshakes = Handshakes(
            sock, tls.server, self._connection, self._tasks,
            timeout=self._hello_timeout, linger=LINGER_S, max_handshakes=self._max_unidentified,
            log_failures=self._log_failed_handshakes, accept_stream=self._accept_stream,
        )  # fmt: skip
        self._handshakes.start()

    async def close(self, reason: str = "the server stops") -> None:
        """Stops listening and closes every connection. Returns when their sockets are closed."""
        async with asyncio.timeout(2 * LINGER_S):
            if self._server is not None:
                self._server.close()
            if self._handshakes is not None and self._socket is not None:
                await self._handshakes.close()
                self._socket.close()
            for connection in self._gate.close(reason):
                await connection.wait_closed()
            if self._server is not None:
                await self._server.wait_closed()

    def _plain_connection(self) -> Connection[M]:
        connection = _PlainConnection(
            self._codec, self._handler, self._gate, self._tasks, self._limits, self._hello_limit
        )
        connection.accept_stream = self._accept_stream
        return connection

    def _connection(self) -> Connection[M]:
        return Connection(
            self._codec, self._handler, self._gate, self._tasks, self._limits, self._hello_limit,
            self._tls.caller if self._tls is not None else None,
        )  # fmt: skip


def _listen(host: str, port: int) -> socket.socket:
    """Returns a listening socket. Raises CannotListen."""
    sock = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind((host, port))
        # Two sockets can be bound to one port until one of them listens: only this call fails then.
        sock.listen(_BACKLOG)
    except OSError as error:
        sock.close()
        raise CannotListen(f"cannot listen on {address(host, port)}: {_explain(error)}") from error
    return sock


async def check_port_is_free(host: str, port: int) -> None:
    """Raises CannotListen unless a server could listen at this address now."""
    _listen((await resolve(host, encrypted=True))[0], port).close()


def _explain(error: OSError) -> str:
    """Returns the cause of the error, with advice for the user."""
    match error.errno:
        case errno.EADDRINUSE:
            return "another process has this port; stop that process, or take another port"
        case errno.EACCES | errno.EPERM:
            return "ports below 1024 are reserved for root; use a higher port"
        case errno.EADDRNOTAVAIL:
            return "this machine does not have that address"
        case _:
            return str(error)
