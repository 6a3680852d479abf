"""Handles one connection of a client: reads its requests, and answers them in their order.

Rule: each request is routed separately. Pipelined requests wait here for the answers before them,
and nothing more is read from the client meanwhile.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Protocol, cast

import httptools

from grampus.gateway.connections.carrier import Carrier
from grampus.gateway.connections.exchange import Exchange
from grampus.gateway.connections.half_close import RESET_WITHIN_S, HalfClose
from grampus.gateway.core.answers import Answer, Form, encode
from grampus.gateway.core.forwarded import Sender
from grampus.gateway.core.request import (
    BadRequest,
    Headers,
    Request,
    SameHeaders,
    head_without_upgrade,
)
from grampus.gateway.core.request_target import is_inference, origin_form

#: Largest head of a request in bytes, and how long it may take from its first byte on, in s.
MAX_HEAD_BYTES = 32 * 1024
HEAD_TIMEOUT_S = 10.0
#: How long a connection without a request stays open, in s.
KEEP_ALIVE_S = 75.0
#: How long no byte may arrive or be sent while a request is answered, in s.
SILENCE_S = 3600.0
#: How long the rest of a request is read if it was answered before it had arrived completely, in s.
#: A client whose connection is closed while it sends does not see the answer.
LINGER_S = 5.0
#: Limit of pipelined requests that wait for the answers before them. After the last of these the
#: connection is closed, and the client has to send the others again.
MAX_WAITING = 32


class Host(Carrier, Protocol):
    """The methods and values of the gateway that a client connection uses."""

    #: Time of the event loop in s, updated each second. Reading it is faster than a call of the
    #: clock.
    second: float

    def on_client(self, client: ClientConnection) -> None:
        """Accepts or refuses a new connection."""
        ...

    def on_client_gone(self, client: ClientConnection) -> None: ...


class ClientConnection(asyncio.Protocol):
    transport: asyncio.Transport
    #: The other end of the connection, with the address at which it has reached the gateway.
    peer: Sender

    def __init__(self, host: Host) -> None:
        self._host = host
        #: Network of the client, as `proxy.network_of` returns it; set by the gateway.
        self.network = b""
        #: When the last byte arrived or was sent, in s; set by a clock that advances each second.
        self.active = host.second
        self._parser = httptools.HttpRequestParser(self)
        self._target = b""
        self._headers: list[tuple[bytes, bytes]] = []
        #: Bytes of the present head, and when the first one arrived; 0 between two requests.
        self._head_bytes = 0
        self._head_since = 0.0
        #: Requests that are not answered yet. `_receiving` is the last one while its body arrives.
        self._exchanges: deque[Exchange] = deque()
        self._receiving: Exchange | None = None
        #: A new request that `data_received` begins after it has read all data, so that a short
        #: body is sent to the endpoint together with the head.
        self._new: Exchange | None = None
        #: Reads a request with the headers of the last one, without the parser.
        self._same: SameHeaders | None = None
        #: Bytes of the body of that request that have not arrived yet.
        self._same_left = 0
        #: The first request in the present call of `data_received`.
        self._first: Request | None = None
        #: Bytes after a request with `Upgrade`; None if there is no such request.
        self._rest: bytes | None = None
        #: The head of a request whose `Upgrade` is ignored, until it is parsed again without it.
        self._again = b""
        #: None until the client has closed its direction while it waits for an answer.
        self._half_close: HalfClose | None = None
        #: True if no more requests are accepted. `_last_words` is the last answer if it belongs to
        #: no request, for example the one to a request that cannot be parsed.
        self._is_ending = False
        self._last_words = b""
        #: True after the last answer was sent. Bytes that still arrive are ignored.
        self._is_over = False
        self._over_since = 0.0
        #: The endpoint cannot take more data; reading from the client is paused; the client reads
        #: its answers too slowly.
        self._is_blocked = self._is_paused = self.is_full = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        peer, own = transport.get_extra_info("peername"), transport.get_extra_info("sockname")
        host, port = own[:2] if own else ("localhost", 80)
        self.peer = Sender(
            str(peer[0]) if peer else "unknown",
            "http" if transport.get_extra_info("ssl_object") is None else "https",
            f"[{host}]:{port}" if ":" in host else f"{host}:{port}",
        )
        self._host.on_client(self)

    def connection_lost(self, error: Exception | None) -> None:
        self._host.on_client_gone(self)
        exchanges = list(self._exchanges)
        self._exchanges.clear()
        for exchange in exchanges:
            exchange.on_client_lost()

    @property
    def is_idle(self) -> bool:
        """True between two requests."""
        return not self._exchanges and not self._head_since and not self._is_over

    @property
    def is_allowed(self) -> Callable[[], bool] | None:
        """`Plan.is_allowed` of the request that is being answered."""
        return self._exchanges[0].is_allowed if self._exchanges else None

    # Reading requests.

    def data_received(self, data: bytes) -> None:
        self.active = self._host.second
        self._read(data)
        if self._new is not None:
            new, self._new = self._new, None
            new.begin()

    def _read(self, data: bytes) -> None:
        if self._is_over or (self._is_ending and self._receiving is None):
            return
        if self._same_left:
            data = self._read_same_body(data)
            if not data:
                return
        is_first = self._receiving is None and not self._head_since and not self._exchanges
        if is_first and self._same is not None and (same := self._same.read(data)):
            request, begins = same
            self._take(request)
            if request.length:
                self._same_left = request.length
                self._read_same_body(data[begins:])
            else:
                self._receiving = None
            return
        if self._receiving is None:
            self._head_bytes += len(data)
            self._head_since = self._head_since or self.active
        self._first = None
        try:
            self._parse(data)
        except httptools.HttpParserError as error:
            # Bytes after the last request are ignored.
            if self._receiving is not None or not self._is_ending:
                self._refuse(error.__context__ or error)
            return
        if self._head_bytes > MAX_HEAD_BYTES and not self._is_ending:
            self._refuse(_too_long())
        elif is_first:
            first = self._first
            self._same = None if first is None else SameHeaders.of(data, first)

    def _parse(self, data: bytes) -> None:
        while data:
            try:
                self._parser.feed_data(data)
                return
            except httptools.HttpParserUpgrade as change:
                data = data[change.args[0] :]
            if not self._again:
                # Nothing more is read before the endpoint has accepted or refused the new protocol.
                self._rest = data
                self._update_reading()
                return
            # The parser skips the body of each request that has `Upgrade`.
            data, self._again = b"" if self._is_ending else self._again + data, b""
            self._parser = httptools.HttpRequestParser(self)

    def eof_received(self) -> bool:
        """Returns True if the connection stays open for the answer to a complete request. TLS does
        not allow that."""
        if not self._exchanges or self._receiving is not None or not self.transport.can_write_eof():
            return False
        self._is_ending = True
        if self._half_close is None:
            self._half_close = HalfClose(self.transport, self._exchanges[0].has_begun)
            self._host.call_at(self._host.now() + RESET_WITHIN_S, self._half_close.check)
        return True

    def _read_same_body(self, data: bytes) -> bytes:
        """Reads the body of a request that `SameHeaders` has read instead of the parser. Returns
        the bytes after it."""
        body, rest = data[: self._same_left], data[self._same_left :]
        self._same_left -= len(body)
        if body and self._receiving is not None:
            self._receiving.on_body(body)
        if not self._same_left:
            self.on_message_complete()
        return rest

    def on_message_begin(self) -> None:
        # A request can begin in the data that ends the one before it.
        self._head_since = self._head_since or self.active

    def on_url(self, part: bytes) -> None:
        self._target += part

    def on_header(self, name: bytes, value: bytes) -> None:
        # Trailers (headers after a chunked body) are not passed on.
        if self._receiving is None:
            self._headers.append((name, value))

    def on_headers_complete(self) -> None:
        parser, headers = self._parser, self._headers
        if self._head_bytes > MAX_HEAD_BYTES:
            # `_head_bytes` may include a part of the body, so the head is measured exactly.
            if len(self._target) + sum(len(n) + len(v) + 4 for n, v in headers) > MAX_HEAD_BYTES:
                raise _too_long()
        method, target, version = parser.get_method(), self._target, parser.get_http_version()
        if method == b"CONNECT":
            raise BadRequest(405, "this is not a forward proxy")
        if parser.should_upgrade():
            self._again = head_without_upgrade(method, target, version, headers)
        if not self._again:
            head = Headers(
                headers, is_old=version == "1.0", keeps_alive=parser.should_keep_alive(),
                upgrades=parser.should_upgrade(),
            )  # fmt: skip
            if not self._is_ending:
                self._take(Request(method, origin_form(target), head, head.length))
        self._target, self._headers = b"", []
        self._head_bytes, self._head_since = 0, 0.0

    def _take(self, request: Request) -> None:
        """Queues a request. It is handled when all requests before it are answered."""
        exchange = Exchange(self, self._host, request, self._on_answered)
        self._first = self._first or request
        self._receiving = exchange
        self._is_ending = exchange.closes_client
        self._exchanges.append(exchange)
        if len(self._exchanges) == 1:
            self._new = exchange
        else:
            if len(self._exchanges) > MAX_WAITING:
                exchange.closes_client = self._is_ending = True
            self._update_reading()

    def on_body(self, data: bytes) -> None:
        if self._receiving is not None:
            self._receiving.on_body(data)

    def on_message_complete(self) -> None:
        exchange, self._receiving = self._receiving, None
        if exchange is not None:
            exchange.on_body_end()

    def _refuse(self, error: BaseException) -> None:
        """Answers a request that cannot be read with an error, after the answers to the requests
        before it, and ends the connection."""
        self._is_ending = True
        broken, self._receiving = self._receiving, None
        if broken is not None and broken in self._exchanges:
            # The body of this request cannot be read to its end.
            if broken.has_begun:
                self.abort()
                return
            self._exchanges.remove(broken)
            if self._new is broken:
                self._new = None
            broken.on_client_lost()
        status = error.status if isinstance(error, BadRequest) else 400
        allow = (("Allow", "GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS"),) * (status == 405)
        self.end(Answer(status, "This request cannot be read", (f"{_reason(error)}.",), allow))

    def end(self, answer: Answer) -> None:
        """Ends the connection with this answer, after the answers to all earlier requests."""
        form = Form.JSON if is_inference(self._target) else Form.TEXT
        self._last_words = encode(answer, form, has_body=True, closes=True, date=self._host.date)
        if not self._exchanges:
            self._end()

    def block(self, is_blocked: bool) -> None:
        """Stops reading from the client while the endpoint cannot take more data."""
        if is_blocked is not self._is_blocked:
            self._is_blocked = is_blocked
            self._update_reading()

    def _update_reading(self) -> None:
        reads = not self._is_blocked and self._rest is None and len(self._exchanges) < 2
        self._is_paused = not (reads or self._is_over)
        if not self._is_paused:
            self.transport.resume_reading()
        else:
            self.transport.pause_reading()

    # Writing answers.

    def write(self, data: bytes) -> None:
        self.transport.write(data if self._half_close is None else self._half_close.unsent(data))

    def on_activity(self) -> None:
        self.active = self._host.second

    def pause_writing(self) -> None:
        self.is_full = True
        if self._exchanges and (connection := self._exchanges[0].connection):
            connection.transport.pause_reading()

    def resume_writing(self) -> None:
        self.is_full = False
        self.active = self._host.second
        if self._exchanges and (connection := self._exchanges[0].connection):
            connection.transport.resume_reading()

    def _on_answered(self, exchange: Exchange) -> None:
        """Begins the next request after the answer to the oldest one was sent."""
        if not self._exchanges or self._exchanges[0] is not exchange:
            return
        if exchange.closes_client:
            self._last_words = b""
            self._end()
            return
        self._exchanges.popleft()
        self._is_blocked = False
        self.active = self._host.second
        if self._exchanges:
            self._exchanges[0].begin()
        elif self._is_ending:
            self._end()
        elif self._rest is not None:
            # The endpoint did not accept the new protocol, so the connection continues with HTTP.
            rest, self._rest = self._rest, None
            self._parser = httptools.HttpRequestParser(self)
            if rest:
                self.data_received(rest)
        if self._is_paused:
            self._update_reading()

    def _end(self) -> None:
        """Sends `_last_words` and closes the connection. If the client still sends, it first gets
        up to `LINGER_S` to read the answer."""
        if self._is_over:
            return
        self._is_ending = self._is_over = True
        self._over_since = self._host.second
        self._exchanges.clear()
        if self._last_words:
            self.write(self._last_words)
        if self._receiving is None and not self._last_words:
            self.transport.close()
            return
        if self.transport.can_write_eof():
            self.transport.write_eof()
        self._update_reading()

    def leave(self) -> bytes:
        """Gives the transport to a tunnel. Returns the bytes that the client has sent for it."""
        self._exchanges.clear()
        self._host.on_client_gone(self)
        return self._rest or b""

    def abort(self) -> None:
        self.transport.abort()

    def leave_soon(self) -> None:
        """Ends the connection after the answers to present requests, or immediately if there is no
        request."""
        self._is_ending = True
        if not self._exchanges:
            self.transport.close()
        for exchange in self._exchanges:
            exchange.closes_client = True

    def check(self, now: float) -> None:
        """Ends the connection if it has exceeded a time limit. Called each second."""
        if self._exchanges:
            if now - self.active > SILENCE_S:
                self.abort()
            elif self._half_close is not None:
                self._half_close.check(now - self.active)
        elif self._is_over:
            # A slow client may still read the answer.
            is_sent = not self.transport.get_write_buffer_size()
            if now - self._over_since > (LINGER_S if is_sent else SILENCE_S):
                self.abort()
        elif self._head_since:
            if now - self._head_since > HEAD_TIMEOUT_S:
                self._refuse(BadRequest(408, f"its head took longer than {HEAD_TIMEOUT_S:.0f} s"))
        elif now - self.active > KEEP_ALIVE_S:
            self.transport.close()


def _too_long() -> BadRequest:
    return BadRequest(431, f"its head has more than {MAX_HEAD_BYTES // 1024} KiB")


def _reason(error: BaseException) -> str:
    text = str(error)
    # The parser names its own constants and callbacks.
    return text[:1].upper() + text[1:] if text else "It is not valid HTTP/1.1"
