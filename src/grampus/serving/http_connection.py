"""Handles one HTTP connection to the replica: reads requests, and answers them in their order."""

from __future__ import annotations

import asyncio
import hmac
import zlib
from collections import deque
from http import HTTPStatus
from typing import NamedTuple, Protocol, cast

import httptools
import msgspec

#: Largest body of a request in bytes, before and after decompression.
MAX_BODY_BYTES = 16 << 20
MAX_HEAD_BYTES = 64 << 10
#: Time without data after which a connection is closed, in s, between two requests or within one.
MAX_SILENCE_S = 120.0
#: How long the rest of a refused request is read, in s. A client whose connection is closed while
#: it sends does not see the answer.
_LINGER_S = 5.0
#: Limit of pipelined requests that wait for earlier answers. Then nothing more is read.
_MAX_READ_AHEAD = 16

#: Limits of the cache of parsed heads: their number, and the size of one in bytes.
MAX_HEADS, MAX_KEPT_HEAD_BYTES = 1024, 4096
#: Requests with one of these headers are always parsed.
_NOT_SIMPLE = (b"transfer-encoding", b"expect")

_JSON = b"application/json"


class Request:
    __slots__ = ("arrived", "body", "connection", "headers", "marks", "method", "path")

    def __init__(
        self,
        connection: HttpConnection,
        method: bytes,
        path: bytes,
        headers: dict[bytes, bytes],
        arrived: float,
    ) -> None:
        """`path` has no query. The names of `headers` are in lower case. `arrived` is the time of
        the event loop when the head was complete, in s."""
        self.connection = connection
        self.method = method
        self.path = path
        self.headers = headers
        self.arrived = arrived
        self.body = b""
        #: Header lines from `domain.answer_quality`, which its answer gets.
        self.marks = b""

    def answer(
        self, status: int, body: bytes, headers: bytes = b"", content_type: bytes = _JSON
    ) -> None:
        """Sends the answer. It has to be called exactly once. `headers` has further header lines,
        each with its line end."""
        self.connection.answer(self, status, body, headers + self.marks, content_type)

    def is_wanted(self) -> bool:
        """Returns False if the connection of the client has ended."""
        return not self.connection.is_lost


class Head(NamedTuple):
    """The parsed head of a simple request: without `Expect`, and with a body of known length."""

    method: bytes
    path: bytes
    headers: dict[bytes, bytes]
    #: Length of the body.
    length: int


class Host(Protocol):
    """The values and methods of the replica that a connection uses."""

    #: Cache of parsed heads by their bytes. Most requests of a gateway have one of these heads, and
    #: a lookup is faster than the parser.
    heads: dict[bytes, Head]

    #: Secret of the attempt, which each request needs in the header `Grampus-Secret`.
    secret: bytes
    #: Header line with the name of the model version that answers.
    version_line: bytes
    #: True when the process ends. Then connections are closed after their next answer.
    is_ending: bool

    @property
    def concurrency(self) -> int:
        """How many requests gateways should send at once. Each answer announces it."""
        ...

    def on_request(self, request: Request) -> None: ...


class HttpConnection(asyncio.Protocol):
    transport: asyncio.Transport

    def __init__(self, host: Host, connections: set[HttpConnection]) -> None:
        """`connections` is the set of all open ones. This one adds and removes itself."""
        self._host = host
        self._connections = connections
        self._loop = asyncio.get_running_loop()
        self.is_lost = False
        #: Time of the event loop at which the last data arrived or was sent, in s.
        self.active = self._loop.time()
        self._parser = httptools.HttpRequestParser(self)
        self._target = b""
        self._headers: dict[bytes, bytes] = {}
        self._head_bytes = 0
        #: The last request that was complete in this call of `data_received`.
        self._last: Request | None = None
        #: The request that is being read, and the pieces of its body.
        self._reading: Request | None = None
        self._body: list[bytes] = []
        self._body_bytes = 0
        #: The request that is being answered. `_waiting` has the complete ones after it, each with
        #: whether the connection is closed after its answer.
        self.answering: Request | None = None
        self._waiting: deque[tuple[Request, bool]] = deque()
        self._closes = False
        #: True after the last answer was sent. Data that still arrives is ignored.
        self._is_over = False
        self._is_full = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self._connections.add(self)

    def connection_lost(self, error: Exception | None) -> None:
        self.is_lost = True
        self._waiting.clear()
        self._connections.discard(self)

    # Reading requests.

    def data_received(self, data: bytes) -> None:
        if self._is_over:
            return
        self.active = self._loop.time()
        end = 0
        if self._reading is None:
            if not self._head_bytes:
                end = data.find(b"\r\n\r\n") + 4
                head = self._host.heads.get(data[:end])
                if head is not None and head.length == len(data) - end:
                    request = Request(self, head.method, head.path, head.headers, self.active)
                    request.body = data[end:]
                    self._take(request, False)
                    return
            self._head_bytes += len(data)
        self._last = None
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade:
            self._refuse(400, "this service speaks HTTP/1.1 only")
        except httptools.HttpParserError as error:
            self._refuse(400, f"this is not an HTTP request: {error.__context__ or error}")
        else:
            if self._reading is None and self._head_bytes > MAX_HEAD_BYTES:
                self._refuse(431, f"the head of a request may have {MAX_HEAD_BYTES} bytes")
            elif end > 3:
                self._remember(data, end)

    def _remember(self, data: bytes, end: int) -> None:
        """Puts the head of the last request into the cache, if `data` is exactly that request."""
        last, heads = self._last, self._host.heads
        if last is None:
            return
        headers = last.headers
        length = int(headers.get(b"content-length") or 0)
        is_simple = headers.keys().isdisjoint(_NOT_SIMPLE) and self._parser.should_keep_alive()
        if is_simple and length == len(data) - end and end <= MAX_KEPT_HEAD_BYTES:
            if len(heads) >= MAX_HEADS:
                heads.clear()
            heads[data[:end]] = Head(last.method, last.path, headers, length)

    def on_message_begin(self) -> None:
        self._headers = {}  # It may have trailers (headers after a chunked body).

    def on_url(self, part: bytes) -> None:
        self._target += part

    def on_header(self, name: bytes, value: bytes) -> None:
        self._headers[name.lower()] = value

    def on_headers_complete(self) -> None:
        headers, path = self._headers, self._target.partition(b"?")[0]
        self._target, self._head_bytes = b"", 0
        if self._is_over:
            return
        request = Request(self, self._parser.get_method(), path, headers, self._loop.time())
        self._reading = request
        if not hmac.compare_digest(headers.get(b"grampus-secret", b""), self._host.secret):
            text = "ask the gateway: this port is only for requests with the header Grampus-Secret"
            self._refuse(403, text)
        elif int(headers.get(b"content-length") or 0) > MAX_BODY_BYTES:
            self._refuse_size()
        elif headers.get(b"expect", b"").lower() == b"100-continue" and not self._waiting:
            self.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")

    def on_body(self, data: bytes) -> None:
        if self._is_over:
            return
        self._body.append(data)
        self._body_bytes += len(data)
        if self._body_bytes > MAX_BODY_BYTES:
            self._refuse_size()

    def on_message_complete(self) -> None:
        request, self._reading = self._reading, None
        if request is None or self._is_over:
            return
        body = self._body
        if body:
            request.body = body[0] if len(body) == 1 else b"".join(body)
            self._body, self._body_bytes = [], 0
        self._last = request
        self._take(request, not self._parser.should_keep_alive())

    def _take(self, request: Request, closes: bool) -> None:
        """Answers a complete request, or queues it until the requests before it are answered."""
        if self.answering is None and not self._waiting and not self._is_full:
            self._begin(request, closes)
        else:
            self._waiting.append((request, closes))
            if len(self._waiting) == _MAX_READ_AHEAD:
                self.transport.pause_reading()

    def _begin(self, request: Request, closes: bool) -> None:
        self.answering, self._closes = request, closes
        if encoding := request.headers.get(b"content-encoding"):
            try:
                request.body = decompress(request.body, encoding.lower())
            except ValueError as error:
                self.answer(request, 400, _error_body(str(error)))
                return
        self._host.on_request(request)

    # Sending answers.

    def answer(
        self,
        request: Request,
        status: int,
        body: bytes,
        headers: bytes = b"",
        content_type: bytes = _JSON,
    ) -> None:
        if self.is_lost or request is not self.answering:
            return
        self.answering = None
        closes = self._closes or self._host.is_ending
        self.active = self._loop.time()
        self.transport.write(
            b"HTTP/1.1 %b\r\nContent-Type: %b\r\nContent-Length: %d\r\n"
            b"Grampus-Concurrency: %d\r\n%b%b%b\r\n%b"
            % (
                _STATUS[status], content_type, len(body), self._host.concurrency,
                self._host.version_line, headers, b"Connection: close\r\n" if closes else b"",
                b"" if request.method == b"HEAD" else body,
            )
        )  # fmt: skip
        if closes:
            self._is_over = True
            self.transport.close()
        elif self._waiting:
            self._loop.call_soon(self._next)

    def begin_stream(self, headers: bytes) -> None:
        """Begins an answer with server-sent events, in place of `answer`."""
        self._closes = self._closes or self._host.is_ending
        if not self.is_lost:
            self.transport.write(
                b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nCache-Control: no-cache\r\n"
                b"Transfer-Encoding: chunked\r\nGrampus-Concurrency: %d\r\n%b%b%b\r\n"
                % (
                    self._host.concurrency, self._host.version_line, headers,
                    b"Connection: close\r\n" if self._closes else b"",
                )
            )  # fmt: skip

    def send_piece(self, data: bytes, end: bytes = b"") -> None:
        if not self.is_lost and not self.transport.is_closing():
            self.transport.write(b"%x\r\n%b\r\n%b" % (len(data), data, end))

    def end_stream(self, last: bytes) -> None:
        """Sends the last piece together with the end, because clients leave once they have it."""
        self.send_piece(last, b"0\r\n\r\n")
        self.answering, self.active = None, self._loop.time()
        if self._closes:
            self._is_over = True
            self.transport.close()
        elif self._waiting:
            self._loop.call_soon(self._next)

    def break_stream(self) -> None:
        """Closes the connection without the end of the answer, so that it counts as failed."""
        self.answering, self._is_over = None, True
        self._waiting.clear()
        self.transport.close()

    def _next(self) -> None:
        if self._waiting and self.answering is None and not self._is_full:
            if len(self._waiting) == _MAX_READ_AHEAD:
                self.transport.resume_reading()
            self._begin(*self._waiting.popleft())

    def _refuse(self, status: int, text: str) -> None:
        """Answers a request with an error before it was read completely, and closes the
        connection."""
        if self._is_over:
            return
        self._is_over = True
        self._reading = None
        self._body.clear()
        if self.answering is not None or self._waiting:
            # Earlier requests are not answered yet, so this answer cannot be sent. The client has
            # to repeat them on another connection.
            self.transport.abort()
            return
        body = _error_body(text)
        self.transport.write(
            b"HTTP/1.1 %b\r\nContent-Type: %b\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%b"
            % (_STATUS[status], _JSON, len(body), body)
        )
        self.transport.write_eof()
        self._loop.call_later(_LINGER_S, self.transport.abort)

    def _refuse_size(self) -> None:
        self._refuse(
            413,
            f"a request may have {MAX_BODY_BYTES >> 20} MiB: split its rows over several requests,"
            " or make its file smaller",
        )

    def pause_writing(self) -> None:
        self._is_full = True

    def resume_writing(self) -> None:
        self._is_full = False
        self._next()


_STATUS = {each.value: f"{each.value} {each.phrase}".encode() for each in HTTPStatus}


def _error_body(text: str) -> bytes:
    return msgspec.json.encode({"error": text})


def decompress(body: bytes, encoding: bytes) -> bytes:
    """Returns the decompressed body. Raises ValueError if that is impossible, or if the result is
    longer than `MAX_BODY_BYTES`."""
    if encoding == b"identity":
        return body
    if encoding not in (b"gzip", b"deflate"):
        raise ValueError("the body may be compressed with gzip or deflate only")
    # With 32 added, zlib detects whether the header is that of gzip or of deflate.
    work = zlib.decompressobj(32 + zlib.MAX_WBITS)
    try:
        content = work.decompress(body, MAX_BODY_BYTES + 1)
    except zlib.error as error:
        raise ValueError(f"the body is not {encoding.decode()}: {error}") from None
    if len(content) > MAX_BODY_BYTES:
        raise ValueError(f"the body has more than {MAX_BODY_BYTES >> 20} MiB after decompression")
    if not work.eof:
        raise ValueError("the compressed body is cut off")
    return content
