"""Implements a connection between two processes, with one-way messages in both directions and
requests with deadlines.

Pending requests, running requests and unsent bytes each have a limit (`Limits`). Bytes that violate
the protocol close the connection and cause one line in the log, but have no other effect.

One-way messages keep their order. Requests are handled concurrently, in no guaranteed order. This
module resends nothing: a caller that must not lose a message has to repeat it.

An `Owner` (the server or the client) decides whether a connection may be used, and checks the first
message in each direction. Pending requests are in `wire.calls`, running ones in
`wire.request_queue`, outgoing frames in `wire.send_buffer`.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable
from math import inf
from typing import Generic, Protocol, TypeVar

from grampus.errors import (
    GrampusError,
    ProtocolError,
)
from grampus.rpc.address import address
from grampus.rpc.limits import Limits, retransmissions, set_socket_options, since_ack_s
from grampus.rpc.subject import Subject
from grampus.rpc.tls_errors import tls_fault
from grampus.rpc.wire.calls import Calls, ConnectionLost
from grampus.rpc.wire.codec import Codec, Failure, OneWay, Request, Response
from grampus.rpc.wire.frames import FrameReader
from grampus.rpc.wire.remote_errors import from_details, to_details
from grampus.rpc.wire.request_queue import RequestQueue
from grampus.rpc.wire.send_buffer import SendBuffer

M = TypeVar("M")

log = logging.getLogger("grampus.rpc")

#: The first bytes of a TLS connection. As a frame header they would announce too long a frame.
_TLS_HELLO = b"\x16\x03"


class Handler(Protocol[M]):
    """Receives the messages of a connection."""

    def on_messages(self, connection: Connection[M], batch: list[M]) -> None:
        """Handles one-way messages, in order. An exception closes the connection."""

    async def on_request(self, connection: Connection[M], message: M) -> M:
        """Returns the response to a request.

        A GrampusError is sent to the other side with its text unchanged. The call is cancelled when
        the connection ends.
        """

    def on_closed(self, connection: Connection[M], reason: str) -> None:
        """Handles the end of an opened connection. It is called once, never from inside `close`."""


class TasklessHandler(Protocol[M]):
    """A Handler that can handle some requests without a task for each."""

    def accept_request(self, connection: Connection[M], number: int, message: M) -> bool:
        """Returns True if the handler accepts the request.

        It must then call `connection.respond(number, ...)` exactly once, now or later. With False
        the request goes to `on_request`. An exception closes the connection.
        """


class Owner(Protocol[M]):
    """Decides which connections may be used: the server's `HelloGate`, or the client's
    `HelloExchange`.
    """

    def on_connected(self, connection: Connection[M]) -> None:
        """Handles a new connection, after the TLS handshake if there is TLS."""

    def on_first_message(self, connection: Connection[M], message: M) -> None:
        """Handles the first message: it must `open` or end the connection."""

    def on_connection_lost(self, connection: Connection[M], reason: str) -> None:
        """Handles the end of a connection, even if it was not opened."""


class Connection(asyncio.Protocol, Generic[M]):
    """One connection, created by `Server` and `connect`."""

    def __init__(
        self,
        codec: Codec[M],
        handler: Handler[M],
        owner: Owner[M],
        tasks: asyncio.TaskGroup,
        limits: Limits,
        first_limit: int,
        identify: Callable[[ssl.SSLObject], Subject | None] | None = None,
    ) -> None:
        """`identify` returns the subject of the other side's certificate, or raises if it is not
        trusted. It is given for connections with TLS only.
        """
        #: Address of the other side, with the port.
        self.peer = "?"
        #: Address of the other side, without the port.
        self.host = "?"
        #: Address of this side, without the port; "" if unknown.
        self.local_host = ""
        #: On the connecting side: as in `Call`.
        self.route = self.passed_on_by = ""
        #: Subject of the other side's certificate; None without a certificate, and without TLS.
        self.subject: Subject | None = None
        #: The first message of the other side: its Hello, or the response to ours.
        self.greeting: M | None = None
        self._codec = codec
        self._handler = handler
        self._owner = owner
        self._identify = identify
        self._reader = FrameReader(first_limit)
        self._calls: Calls[M] = Calls(limits.max_pending_requests)
        #: A method of `TasklessHandler`, which not every handler has.
        self._accept_request: Callable[[Connection[M], int, M], bool] | None = getattr(
            handler, "accept_request", None
        )
        self._queue: RequestQueue[M] = RequestQueue(
            limits.max_running_requests, tasks, self._handle_request, self._start_requests
        )
        self._transport: asyncio.Transport | None = None
        self._frame_limit = first_limit
        self._opened = False
        self._reason: str | None = None
        self._socket_closed: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._reading = True
        self._send_buffer = SendBuffer(
            limits.max_unsent_bytes, limits.drain_bytes, self._on_too_slow
        )

    # ---- for users of the connection

    @property
    def closed(self) -> bool:
        """True as soon as the connection accepts no more messages."""
        return self._reason is not None

    @property
    def opened(self) -> bool:
        """True as soon as both sides have accepted each other's first message."""
        return self._opened

    @property
    def writable(self) -> bool:
        """False while more than `Limits.drain_bytes` wait to be sent."""
        return self._send_buffer.drained.is_set()

    @property
    def unread(self) -> int:
        """Received bytes that do not form a whole frame yet."""
        return self._reader.pending

    @property
    def retransmissions(self) -> int:
        """See `limits.retransmissions`."""
        sock = None if self._transport is None else self._transport.get_extra_info("socket")
        return 0 if sock is None else retransmissions(sock)

    @property
    def since_ack_s(self) -> float:
        """See `limits.since_ack_s`. It is infinite once the socket is closed."""
        sock = None if self._transport is None else self._transport.get_extra_info("socket")
        return inf if sock is None else since_ack_s(sock)

    def send(self, message: M, *, at_once: bool = False) -> None:
        """Sends a one-way message, without any guarantee. Does nothing on a closed connection: the
        handler learns of the end by `on_closed`. `at_once` saves a turn of the event loop if no
        other message will follow in this one.

        Closes the connection when the other side reads too slowly (`Limits.max_unsent_bytes`).
        Raises ProtocolError when the message is longer than a frame may be.
        """
        payload = self._payload(OneWay(0, message))
        if self._reason is None:
            self._send_buffer.put(payload, at_once)

    def flush(self) -> None:
        """Writes queued messages immediately instead of at the end of the event loop's iteration.
        For callers that have nothing more to send.
        """
        self._send_buffer.flush()

    async def request(self, message: M, timeout: float) -> M:  # noqa: ASYNC109, part of the interface
        """Sends a request and returns the response, within `timeout` seconds.

        After RequestTimedOut and ConnectionLost it is unknown whether the request was carried out.
        It was not after Overloaded (too many requests are pending) and after the ProtocolError of a
        message that is too long. An error of the other side's handler is raised here as UsageError,
        Refused, NotFound, ServerUnreachable or RemoteError, by its exit code.
        """
        if self._reason is not None:
            raise ConnectionLost(self._closed_text())
        number, answer = self._calls.add(self.peer, timeout)
        try:
            self._put(self._payload(Request(number, message)))
            return await answer
        finally:
            self._calls.remove(number)

    async def drain(self, timeout: float = 30.0) -> None:  # noqa: ASYNC109
        """Waits while more than `Limits.drain_bytes` are unsent, until most of them are sent.
        Senders of much data call it between messages.

        Raises ConnectionLost when the connection ends, or when nothing is sent for `timeout`
        seconds, which closes it.
        """
        try:
            while not self._send_buffer.drained.is_set():
                async with asyncio.timeout(timeout):
                    await self._send_buffer.drained.wait()
        except TimeoutError:
            self._on_too_slow(f"it has read nothing for {timeout:g} s")
        if self._reason is not None:
            raise ConnectionLost(self._closed_text())

    def close(self, reason: str) -> None:
        """Closes the connection after all sent messages are written, within LINGER_S seconds."""
        self._close(reason)

    def fail(self, reason: str) -> None:
        """Closes the connection, as `close` does, because the other side violated the protocol.
        Logs a warning.
        """
        self._close(reason, fault=True)

    def abort(self, reason: str, *, warn: bool) -> None:
        """Closes the connection immediately and discards unsent data. Logs a warning if `warn` is
        set.
        """
        self._close(reason, fault=warn, abort=True)

    async def wait_closed(self) -> str:
        """Returns the reason once the socket is closed, at most LINGER_S seconds after `close`."""
        return await asyncio.shield(self._socket_closed)

    # ---- for its owner

    def open(self, frame_limit: int) -> None:
        """Allows messages of up to `frame_limit` bytes in both directions, and passes them to the
        handler.
        """
        self._reader.limit = frame_limit
        self._frame_limit = frame_limit
        self._opened = True

    # ---- for asyncio

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._send_buffer.attach(transport)
        peer = transport.get_extra_info("peername")
        if isinstance(peer, tuple):
            self.host, self.peer = peer[0], address(peer[0], peer[1])
            self.local_host = (transport.get_extra_info("sockname") or [""])[0]
            set_socket_options(transport.get_extra_info("socket"))
        if self._identify is not None:
            try:
                self.subject = self._identify(transport.get_extra_info("ssl_object"))
            except GrampusError as error:
                self._close(str(error), fault=True)
                return
        self._owner.on_connected(self)

    def data_received(self, data: bytes) -> None:
        if self._reason is not None:
            # With TLS, data may still arrive after the close.
            return
        try:
            if not self._opened:
                self._receive_first(data)
                data = b""
            if self._opened and self._reason is None:
                self._receive(data)
        except GrampusError as error:
            self._close(str(error), fault=True)
        except Exception:
            log.exception("connection to %s: the handler of its messages failed", self.peer)
            self._close("internal error")

    def eof_received(self) -> None:
        where = " in the middle of a frame" if self._reader.pending else ""
        self._close(f"closed by the other side{where}")

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._send_buffer.on_connection_lost()
        if isinstance(exc, ssl.SSLError):
            self._close(tls_fault(exc), fault=True)
        self._close(f"lost: {exc}" if exc is not None else "closed by the other side")
        reason = self._reason or ""
        self._socket_closed.set_result(reason)
        self._owner.on_connection_lost(self, reason)
        if self._opened:
            try:
                self._handler.on_closed(self, reason)
            except Exception:
                log.exception("connection to %s: the handler of its end failed", self.peer)

    def pause_writing(self) -> None:
        self._send_buffer.drained.clear()

    def resume_writing(self) -> None:
        self._send_buffer.drained.set()

    # ---- receiving

    def _receive_first(self, data: bytes) -> None:
        """Handles data that arrives before the first message was accepted."""
        if data.startswith(_TLS_HELLO) and self._identify is None:
            raise ProtocolError(
                "it uses TLS, which this node does not, because it has no certificate"
            )
        for payload in self._reader.feed(data, max_payloads=1):
            envelope = self._codec.decode(payload)
            if not isinstance(envelope, OneWay):
                raise ProtocolError("the first message is not a one-way message")
            self.greeting = envelope.body
            self._owner.on_first_message(self, envelope.body)

    def _receive(self, data: bytes) -> None:
        """Decodes everything that was read before it delivers anything: if one message is invalid,
        none of them is delivered.
        """
        decode = self._codec.decode
        batch: list[M] = []
        for envelope in [decode(payload) for payload in self._reader.feed(data)]:
            if isinstance(envelope, OneWay):
                batch.append(envelope.body)
            elif isinstance(envelope, Request):
                self._on_request(envelope.id, envelope.body)
            elif isinstance(envelope, Response):
                self._calls.resolve(envelope.id, envelope.body)
            else:
                self._calls.resolve(envelope.id, from_details(envelope.body))
        if batch:
            self._handler.on_messages(self, batch)
        self._start_requests()

    def _on_request(self, number: int, message: M) -> None:
        """Passes a request to the handler without a task if possible, else queues it."""
        if self._accept_request is not None and not self._queue.must_wait:
            self._queue.begin_taskless()
            if self._accept_request(self, number, message):
                return
            self._queue.end_taskless()
        self._queue.add(number, message)

    def respond(self, number: int, answer: M | GrampusError) -> None:
        """Sends the response to an accepted request (`accept_request`), or an error. Does nothing
        on a closed connection.
        """
        if isinstance(answer, GrampusError):
            self._put(self._failure(number, answer))
        elif self._reason is None:
            try:
                payload = self._payload(Response(number, answer))
            except ProtocolError as error:
                payload = self._failure(number, error)
            self._put(payload)
        self._queue.end_taskless()
        if not self._reading:
            self._start_requests()

    def _start_requests(self) -> None:
        """Starts waiting requests as far as the limit allows, and pauses or resumes reading
        accordingly.
        """
        if self._reason is not None or self._transport is None:
            return
        try:
            self._queue.start()
        except GrampusError as error:
            self._close(str(error))
            return
        if self._reading == self._queue.full:
            self._reading = not self._reading
            if self._reading:
                self._transport.resume_reading()
            else:
                self._transport.pause_reading()

    async def _handle_request(self, number: int, message: M) -> None:
        """Answers one request. Runs in the owner's TaskGroup, so only a cancellation may leave this
        method.
        """
        try:
            answer = await self._handler.on_request(self, message)
            payload = self._payload(Response(number, answer))
        except GrampusError as error:
            payload = self._failure(number, error)
        except Exception:
            log.exception("request of %s: its handler failed", self.peer)
            payload = self._failure(number, GrampusError("internal error"))
        try:
            await self.drain()
        except ConnectionLost:
            return
        self._put(payload)

    # ---- sending

    def _payload(self, envelope: OneWay[M] | Request[M] | Response[M]) -> bytes:
        """Encodes an envelope. Raises ProtocolError when it is too long for a frame."""
        payload = self._codec.encode(envelope)
        if len(payload) > self._frame_limit:
            raise ProtocolError(
                f"a message of {len(payload)} bytes, where at most {self._frame_limit} are allowed"
            )
        return payload

    def _failure(self, number: int, error: GrampusError) -> bytes:
        return self._codec.encode(Failure(number, to_details(error, self._frame_limit)))

    def _put(self, payload: bytes) -> None:
        if self._reason is None:
            self._send_buffer.put(payload)

    # ---- closing

    def _close(self, reason: str, fault: bool = False, abort: bool = False) -> None:
        """Ends the connection. Only the first call has an effect, and its reason is kept."""
        if self._reason is not None:
            return
        self._reason = reason
        level = logging.WARNING if fault else logging.DEBUG
        log.log(level, "connection to %s closed: %s", self.peer, reason)
        if not abort:
            self._send_buffer.flush()
        self._calls.fail_all(self._closed_text())
        self._queue.cancel()
        self._send_buffer.close(abort)

    def _on_too_slow(self, reason: str) -> None:
        """Closes the connection immediately and discards all unsent data."""
        self._close(reason, fault=True, abort=True)

    def _closed_text(self) -> str:
        return f"the connection to {self.peer} ended: {self._reason}"
