"""Sends single HTTP/1.1 requests, and keeps the connections for further ones.

It adds to `http.client` a pool of connections, and a single base class for errors. Importing a
larger HTTP client would take most of the time of a command.

A connection serves one request at a time, and returns to the pool only when the response was read
completely. Every failure is an `ExchangeFailed`, whose class says whether the server may have
received the request; `transport` decides what to repeat. Redirects are not followed.
"""

from __future__ import annotations

import io
import os
import ssl
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from pathlib import Path
from socket import SHUT_RDWR, socket
from threading import Lock
from typing import Any, cast
from urllib.parse import urlsplit
from weakref import WeakSet

from msgspec import Struct

from grampus.clock import SystemClock
from grampus.errors import UsageError
from grampus.http_client.address import Address
from grampus.http_client.file_body import FileBody
from grampus.system.portable import is_readable

#: Time in ms after which an idle connection is closed. It is shorter than the limit of any server.
MAX_IDLE_MS = 5_000
#: Number of bytes that are read and written at once.
BLOCK_BYTES = 1 << 16
#: Seconds without an answer after which the client sends a health check to the server. The time
#: between further health checks doubles, up to the second number.
FIRST_QUESTION_S, MAX_QUESTION_INTERVAL_S = 1.0, 8.0
#: Path of a health check, and its timeout in seconds. Any answer shows that the server is alive.
HEALTH, HEALTH_TIMEOUT_S = "/healthz", 2.0
#: Header with both ends of a connection, from which a server tells whether it is a direct one.
CONNECTION_HEADER = "Grampus-Connection"
#: With the first header, a server sees whether it has the same TLS session as the client. If so,
#: its response has the second one, and both drop TLS (`api/http/switched_connections.py`).
BINDING_HEADER, TLS_HEADER = "Grampus-Tls-Binding", "Grampus-Tls"


class ExchangeFailed(Exception):
    """There is no complete response. The server may have received the request."""


class TimedOut(ExchangeFailed):
    """No byte came from the server within the timeout. It may have received the request."""


class NotConnected(ExchangeFailed):
    """There was no connection, so the server has not received the request."""


class ConnectTimedOut(NotConnected, TimedOut):
    """The connection was not established within the timeout."""


class Response(Struct, frozen=True):
    """A complete response."""

    status_code: int
    #: Names are not case-sensitive.
    headers: Mapping[str, str]
    content: bytes

    @property
    def is_success(self) -> bool:
        return 200 <= self.status_code < 300


class ConnectionPool:
    """Idle connections to any number of servers. It is thread-safe."""

    def __init__(self) -> None:
        self._clock = SystemClock()
        self._lock = Lock()
        #: Idle connections of each server, each with the time since boot in ms since which it is
        #: idle; None after `close`.
        self._idle: dict[Address, list[tuple[HTTPConnection, int]]] | None = {}
        #: TLS contexts by the file with the certificate authority that they trust.
        self._tls_contexts: dict[Path | None, ssl.SSLContext] = {}
        self._proxied: WeakSet[HTTPConnection] = WeakSet()

    def send(
        self,
        address: Address,
        method: str,
        target: str,
        content: bytes | FileBody | None,
        headers: Mapping[str, str],
        *,
        connect_timeout: float,
        read_timeout: float,
        is_alive: Callable[[], bool] | None = None,
        names_ends: bool = False,
    ) -> StreamedResponse:
        """Sends a request, and returns the response when its headers have arrived. Close it.

        `connect_timeout`: seconds to establish a connection. `read_timeout`: seconds without any
        progress after that. `is_alive` is called while the server does not answer; when it returns
        False, the request has timed out. `names_ends`: send CONNECTION_HEADER, except through a
        proxy. Raises ExchangeFailed.
        """
        connection = self._pop_idle(address) or self._connect(address, connect_timeout)
        all_headers = {} if content is None else {"Content-Length": str(len(content))}
        target = urlsplit(address.url).path.rstrip("/") + target
        try:
            with _translated_errors():
                sock = connection.sock
                if sock is not None:
                    sock.settimeout(read_timeout)
                    if names_ends and connection not in self._proxied:
                        host, port = sock.getpeername()[:2]
                        all_headers[CONNECTION_HEADER] = f"{sock.getsockname()[1]} {host} {port}"
                    if "Upgrade" in headers and isinstance(sock, ssl.SSLSocket):
                        all_headers[BINDING_HEADER] = (sock.get_channel_binding() or b"").hex()
                try:
                    # A file object is sent in blocks, each of which has the whole timeout.
                    body = io.BytesIO(content) if isinstance(content, bytes) else content
                    connection.request(method, target, body, {**all_headers, **headers})
                except (BrokenPipeError, ConnectionResetError):
                    # A server may refuse a request before it has read all of it. Its response, with
                    # the reason, can still be read.
                    pass
                response = (
                    connection.getresponse()
                    if is_alive is None
                    else _wait_for_response(connection, read_timeout, is_alive)
                )
                return StreamedResponse(self, address, connection, response, sock)
        except BaseException:
            connection.close()
            raise

    def is_alive(self, address: Address) -> bool:
        """Sends a health check. Returns False if the server does not answer in time, or cannot be
        reached."""
        try:
            answer = self.send(
                address, "GET", HEALTH, None, {},
                connect_timeout=HEALTH_TIMEOUT_S, read_timeout=HEALTH_TIMEOUT_S,
            )  # fmt: skip
            with closing(answer):
                answer.read()
        except (TimedOut, NotConnected):
            return False
        except ExchangeFailed:
            pass  # The server has just closed an idle connection.
        return True

    def close(self) -> None:
        """Closes the idle connections. A request in progress closes its own connection."""
        with self._lock:
            idle, self._idle = self._idle or {}, None
        for connection, _ in (each for kept in idle.values() for each in kept):
            connection.close()

    def release(self, address: Address, connection: HTTPConnection) -> None:
        """Puts a connection back into the pool, or closes it after `close`."""
        with self._lock:
            if self._idle is not None:
                self._idle.setdefault(address, []).append((connection, self._clock.ticks()))
                return
        connection.close()

    def _pop_idle(self, address: Address) -> HTTPConnection | None:
        """Takes a connection that still works out of the pool, or returns None."""
        while True:
            with self._lock:
                kept = (self._idle or {}).get(address)
                if not kept:
                    return None
                connection, since = kept.pop()
            if self._clock.ticks() - since < MAX_IDLE_MS and not _is_closed_by_server(connection):
                return connection
            connection.close()

    def _connect(self, address: Address, timeout: float) -> HTTPConnection:
        """Returns a new connection. Raises NotConnected."""
        parts = urlsplit(address.url)
        host = parts.hostname or ""
        connection = HTTPConnection(host, parts.port, timeout, blocksize=BLOCK_BYTES)
        if parts.scheme == "https":
            trust = self._tls_context(address.ca)
            connection = HTTPSConnection(
                host, parts.port, timeout=timeout, blocksize=BLOCK_BYTES, context=trust
            )
        try:
            if parts.scheme == "https" and (proxy := find_proxy(host, connection.port)):
                from grampus.http_client import proxied

                connection.sock = proxied.connect((host, connection.port), proxy, trust, timeout)
                self._proxied.add(connection)
            else:
                connection.connect()
        except TimeoutError as error:
            raise ConnectTimedOut(str(error)) from error
        except (OSError, UnicodeError) as error:
            raise NotConnected(str(error)) from error
        # By default, http.client opens a new connection for a request on a closed one.
        connection.auto_open = 0
        return connection

    def _tls_context(self, ca: Path | None) -> ssl.SSLContext:
        """Returns the context that trusts the authority in the file `ca`, or those of the system.
        Raises UsageError when the file cannot be used."""
        if ca not in self._tls_contexts:
            try:
                self._tls_contexts[ca] = ssl.create_default_context(cafile=ca)
            except OSError as error:
                raise UsageError(f"the authority in {ca} cannot be used: {error}") from error
        return self._tls_contexts[ca]


def find_proxy(host: str, port: int) -> str:
    """Returns the URL of the proxy for a server, or "". A proxy has a loopback of its own."""
    from grampus.domain.scalars.loopback import is_local_host
    from grampus.system.http_proxy import proxy_url

    return "" if is_local_host(host) else proxy_url("https", host, port, os.environ)


class StreamedResponse:
    """A response whose body has not been read yet."""

    def __init__(
        self,
        connections: ConnectionPool,
        address: Address,
        connection: HTTPConnection,
        response: HTTPResponse,
        sock: socket | None,
    ) -> None:
        self._socket = sock
        self._connections = connections
        self._address = address
        self._connection = connection
        self._response = response
        self.status_code = response.status
        #: Names are not case-sensitive.
        self.headers = cast("Mapping[str, str]", response.headers)

    def read(self) -> Response:
        """Returns the response with its whole body. Raises ExchangeFailed."""
        with _translated_errors():
            content = self._response.read()
        return Response(self.status_code, self.headers, content)

    def read_next(self, size: int) -> bytes:
        """Returns fewer bytes only at the end of the body. Raises ExchangeFailed."""
        with _translated_errors():
            return self._response.read(size)

    def iter_bytes(self) -> Iterator[bytes]:
        """Yields the body as it arrives. Raises ExchangeFailed, also when the body is truncated."""
        response = self._response
        while True:
            with _translated_errors():
                # `read1` returns what has arrived, which streams need, but does not notice that a
                # body of known length is truncated. `read` does, and waits for a whole block.
                has_length = response.length is not None
                block = response.read(BLOCK_BYTES) if has_length else response.read1(BLOCK_BYTES)
            if not block:
                if response.length:
                    raise ExchangeFailed(f"{response.length} bytes are missing")
                return
            yield block

    def take_socket(self) -> socket:
        """Returns the connection after a change of protocol. The caller has to close it."""
        sock, self._connection.sock = self._socket, None
        assert sock is not None
        return socket(fileno=sock.detach()) if TLS_HEADER in self.headers else sock

    def set_timeout(self, seconds: float) -> None:
        """Sets the time without a byte after which reading fails."""
        if self._socket is not None:
            self._socket.settimeout(seconds)

    def interrupt(self) -> None:
        """Ends the read that another thread is waiting in."""
        if sock := self._socket:
            with suppress(OSError):
                # The method of a TLS socket would take its state away from that thread.
                socket.shutdown(sock, SHUT_RDWR)

    def close(self) -> None:
        """Returns the connection to the pool if the body was read to its end, else closes it."""
        self._socket = None
        if self._response.isclosed() and not self._response.will_close:
            self._connections.release(self._address, self._connection)
        else:
            self._response.close()
            self._connection.close()


class _NoAnswerYet(TimeoutError):
    """Not even the first byte of a response came within the timeout of the socket."""


class _AwaitedResponse(HTTPResponse):
    """A response that may be awaited again until its first byte has come.

    A timeout discards what was read of the headers, so they have the whole timeout from then on.
    That the socket is readable does not suffice: TLS also sends records of its own."""

    def __init__(self, sock: socket, *arguments: Any, timeout: float, **options: Any) -> None:
        super().__init__(sock, *arguments, **options)
        self._socket, self._whole_timeout = sock, timeout

    def begin(self) -> None:
        try:
            self.fp.peek(1)
        except TimeoutError as error:
            raise _NoAnswerYet(str(error)) from error
        self._socket.settimeout(self._whole_timeout)
        super().begin()


def _wait_for_response(
    connection: HTTPConnection, timeout: float, is_alive: Callable[[], bool]
) -> HTTPResponse:
    """Returns the response when its headers have arrived. Raises TimeoutError after `timeout`
    seconds without a byte, and when a health check fails."""
    sock, clock = connection.sock, SystemClock()
    until, pause = clock.ticks() + timeout * 1000, FIRST_QUESTION_S
    connection.response_class = cast(
        "type[HTTPResponse]", partial(_AwaitedResponse, timeout=timeout)
    )
    try:
        while True:
            left = (until - clock.ticks()) / 1000
            # A health check that can take as long as the rest of the timeout is useless.
            may_ask = left > pause + HEALTH_TIMEOUT_S
            sock.settimeout(pause if may_ask else max(left, 0.001))
            try:
                return connection.getresponse()
            except _NoAnswerYet:
                if not (may_ask and is_alive()):
                    raise
                pause = min(pause * 2, MAX_QUESTION_INTERVAL_S)
    finally:
        connection.response_class = HTTPResponse  # Further requests use the normal class.


@contextmanager
def _translated_errors() -> Iterator[None]:
    """Raises the errors of sockets and of http.client as ExchangeFailed."""
    try:
        yield
    except TimeoutError as error:
        raise TimedOut(str(error)) from error
    except (OSError, HTTPException) as error:
        raise ExchangeFailed(f"{type(error).__name__}: {error}") from error


def _is_closed_by_server(connection: HTTPConnection) -> bool:
    """Returns True if the server has closed an idle connection. Between two requests there is
    nothing to read but the end of the connection."""
    return is_readable(connection.sock.fileno())
