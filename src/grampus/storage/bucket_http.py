"""Sends requests to signed URLs of a bucket, and keeps those URLs out of logs and errors.

The event loop only connects. Each request then runs on a thread, with one buffer. It uses no proxy,
and follows no redirect.
"""

from __future__ import annotations

import asyncio
import os
import re
import socket
import ssl
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse
from string import punctuation
from typing import NamedTuple, TypeVar
from urllib.parse import quote, urlsplit

from grampus.system.portable import is_readable

T = TypeVar("T")

BUFFER_BYTES = 1 << 20
#: In seconds. A machine without a route to the bucket notices that after the first of them.
CONNECT_TIMEOUT_S, SILENCE_TIMEOUT_S, REQUEST_TIMEOUT_S = 3.0, 30.0, 300.0
#: A connection is used again within this many seconds. Stores keep it open for longer.
MAX_IDLE_S = 5.0
#: Limit for a response that is kept in memory.
MAX_ANSWER_BYTES = 4 << 20
_MAX_REQUESTS = 100
_THREADS = ThreadPoolExecutor(_MAX_REQUESTS, thread_name_prefix="grampus-bucket")
_TOO_SLOW = "it didn't respond in time"

#: Consumes a body on a thread. Each piece is valid until it asks for the next one.
Receive = Callable[[Iterator[memoryview]], None]


class RequestFailed(Exception):
    """Its text has no URL. `status` is 0 if there was no complete response."""

    def __init__(self, text: str, status: int = 0, *, has_no_route: bool = False) -> None:
        super().__init__(text)
        self.status, self.has_no_route = status, has_no_route

    @property
    def is_throttled(self) -> bool:
        return self.status in (429, 503)

    @property
    def is_refusal(self) -> bool:
        """Whether the same request would fail again."""
        return (300 <= self.status < 500 and self.status not in (408, 429)) or self.status == 501


class Answer(NamedTuple):
    body: bytes
    etag: str
    #: True if the object has a version, so deleting it frees no space.
    is_versioned: bool = False


class _Origin(NamedTuple):
    host: str
    port: int
    #: None without TLS, which saves loading the system's authorities.
    ca: bytes | None


class BucketHttp:
    def __init__(self) -> None:
        self._contexts: dict[bytes, ssl.SSLContext] = {}
        self._idle: list[_Connection] = []
        self._slots, self._loading = asyncio.Semaphore(_MAX_REQUESTS), asyncio.Lock()

    async def send(
        self,
        method: str,
        url: str,
        headers: Mapping[str, str],
        body: bytes | Iterator[bytes] = b"",
        *,
        ca: bytes = b"",
        receive: Receive | None = None,
    ) -> Answer:
        """Raises RequestFailed unless the response is a success, whose body goes to `receive`.

        A `body` in pieces needs a content-length. Errors from it or from `receive` pass unchanged.
        After a timeout or a cancellation, their thread may still handle what has arrived."""
        with _explained():
            parts = urlsplit(url)
            port, trusted = (443, ca) if parts.scheme == "https" else (80, None)
            origin = _Origin(parts.hostname or "", parts.port or port, trusted)
            target = quote(parts.path + (parts.query and f"?{parts.query}"), safe=punctuation)
        if isinstance(body, bytes) and method in ("PUT", "POST"):
            headers = {"content-length": str(len(body)), **headers}
        pieces = [body] if isinstance(body, bytes) else body
        with suppress(TimeoutError):
            async with asyncio.timeout(REQUEST_TIMEOUT_S), self._slots:
                connection = self._take_idle(origin) or await self._connect(origin)
                answer = await connection.run(
                    lambda: connection.exchange(method, target, headers, pieces, receive)
                )
                self._idle.append(connection)
                return answer
        raise RequestFailed(_TOO_SLOW)

    def _take_idle(self, origin: _Origin) -> _Connection | None:
        while self._idle:
            connection = self._idle.pop(0)
            if connection.origin == origin and connection.is_usable():
                return connection
            connection.close()
        return None

    async def _connect(self, origin: _Origin) -> _Connection:
        with _explained(has_no_route=True):
            context = None if origin.ca is None else await self._context(origin.ca)
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                connection = _Connection(origin, await _open_socket(origin))
            await connection.run(lambda: connection.open(context))
            return connection

    async def _context(self, ca: bytes) -> ssl.SSLContext:
        async with self._loading:
            if ca not in self._contexts:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                await asyncio.to_thread(context.load_default_certs)
                if ca:
                    context.load_verify_locations(cadata=ca.decode("ascii", "ignore"))
                self._contexts[ca] = context
            return self._contexts[ca]

    async def close(self) -> None:
        while self._idle:
            self._idle.pop().close()


async def _open_socket(origin: _Origin) -> socket.socket:
    """A silent address leaves time for others. asyncio's `happy_eyeballs_delay` would do that too,
    but leaks sockets when it is cancelled."""
    loop, failure = asyncio.get_running_loop(), OSError()
    found = await loop.getaddrinfo(origin.host, origin.port, type=socket.SOCK_STREAM)
    # If the first address fails, its whole family may have no route.
    found[1:] = sorted(found[1:], key=lambda each: each[0] == found[0][0])
    for family, _, _, _, address in found:
        try:
            with socket.socket(family) as tried:
                tried.setblocking(False)
                tried.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                async with asyncio.timeout(CONNECT_TIMEOUT_S / min(len(found), 2)):
                    await loop.sock_connect(tried, address)
                return tried.dup()
        except OSError as error:
            failure = error
    raise failure


class _Connection:
    def __init__(self, origin: _Origin, connected: socket.socket) -> None:
        #: The thread gets a duplicate of the socket, because http.client may close it at any time.
        self.origin, self._socket = origin, connected
        self._http: HTTPConnection | None = None
        self._usable_until = 0.0

    async def run(self, work: Callable[[], T]) -> T:
        """Runs `work` on a thread. A failure or a cancellation ends it and the connection."""
        running = _THREADS.submit(work)
        try:
            return await asyncio.wrap_future(running)
        except BaseException:
            with suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
            running.add_done_callback(lambda _: self.close())
            raise

    def open(self, context: ssl.SSLContext | None) -> None:
        http = self._http = HTTPConnection(self.origin.host, self.origin.port)
        http.sock = self._socket.dup()
        if context is not None:
            http.default_port = 443  # Signatures cover a Host header without the default port.
            http.sock.settimeout(CONNECT_TIMEOUT_S)
            http.sock = context.wrap_socket(http.sock, server_hostname=self.origin.host)
        http.sock.settimeout(SILENCE_TIMEOUT_S)

    def exchange(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: Iterable[bytes],
        receive: Receive | None,
    ) -> Answer:
        http = self._http
        assert http is not None
        with _explained():
            http.request(method, target, headers=headers)
        is_sent = all(_try_sending(http.sock, piece) for piece in body)
        with _explained():
            response = http.getresponse()
        with response:
            answer = _read(response, receive)
            if not is_sent:
                raise RequestFailed("the connection failed")
            is_reusable = response.isclosed() and not response.will_close
        self._usable_until = time.monotonic() + MAX_IDLE_S if is_reusable else 0.0
        return answer

    def is_usable(self) -> bool:
        """Between two requests, there is nothing to read but the end of the connection."""
        return time.monotonic() < self._usable_until and not is_readable(self._socket.fileno())

    def close(self) -> None:
        if self._http is not None:
            self._http.close()
        self._socket.close()


def _try_sending(connection: socket.socket, piece: bytes) -> bool:
    """Returns False if the store has hung up. Its response may still say why."""
    with _explained(), suppress(ConnectionError, ssl.SSLError):
        if piece:
            connection.sendall(piece)
        return True
    return False


def _read(response: HTTPResponse, receive: Receive | None) -> Answer:
    status, body = response.status, bytearray()
    is_success = 200 <= status < 300
    if is_success and receive is not None:
        receive(_pieces(response))
    else:
        for piece in _pieces(response):
            body += piece
            if len(body) > MAX_ANSWER_BYTES:
                raise RequestFailed("its response is too long", status)
    if not is_success:
        # The rest of an error can repeat the signature.
        code = re.search(rb"<Code>(\w{1,60})</Code>", body)
        reason = f"{status} {code[1].decode()}" if code else status
        if code and code[1] == b"RequestTimeout":
            status = 408  # S3 sends this with 400, although another try can succeed.
        raise RequestFailed(f"it responded with {reason}", status)
    is_versioned = response.headers.get("x-amz-version-id", "null") != "null"
    return Answer(bytes(body), response.headers.get("etag", ""), is_versioned)


def _pieces(response: HTTPResponse) -> Iterator[memoryview]:
    size = BUFFER_BYTES if response.length is None else min(response.length, BUFFER_BYTES)
    buffer = memoryview(bytearray(size))
    with _explained():
        while count := response.readinto(buffer):
            yield buffer[:count]
    if response.length:  # `readinto` doesn't complain about a body that ends early.
        raise RequestFailed("the connection failed")


@contextmanager
def _explained(*, has_no_route: bool = False) -> Iterator[None]:
    try:
        yield
    except (OSError, HTTPException, ValueError) as error:
        raise RequestFailed(_describe(error), has_no_route=has_no_route) from None


def _describe(error: Exception) -> str:
    """Never returns the text of an error, which can quote the request."""
    if isinstance(error, TimeoutError):
        return _TOO_SLOW
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate isn't trusted ({error.verify_message})"
    if isinstance(error, OSError) and error.errno and not isinstance(error, ssl.SSLError):
        return os.strerror(error.errno) if error.errno > 0 else "its host name is unknown"
    return "the connection failed"
