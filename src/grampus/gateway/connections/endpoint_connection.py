"""Handles one connection to an endpoint. It carries one request at a time and is reused.

Rule: answers are parsed and framed again for the client, so an endpoint cannot send an answer to a
request that it did not get.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from functools import partial
from typing import cast

import httptools

from grampus.gateway.connections.interfaces import Asker
from grampus.gateway.core.answer_head import (
    MOVED,
    PlainAnswer,
    make_answer_head,
    read_batches,
    read_marks,
    read_plain_answer,
)
from grampus.gateway.core.concurrency import BUSY, read_concurrency
from grampus.gateway.core.replica_selection import Replica
from grampus.gateway.recorder import extend

#: Largest head of an answer, in bytes.
MAX_HEAD_BYTES = 256 * 1024
#: An answer of up to this length in bytes is passed on only when it is complete, so that its
#: request can be sent again if the endpoint ends in the middle of the answer.
MAX_HELD_BYTES = 64 * 1024
#: Limit of idle connections to each replica.
MAX_IDLE = 32


class EndpointConnection(asyncio.Protocol):
    transport: asyncio.Transport

    def __init__(
        self, replica: Replica[EndpointConnection], connections: set[EndpointConnection]
    ) -> None:
        """`connections` is the set of all open ones. This one adds and removes itself."""
        self.replica = replica
        self._connections = connections
        #: The request that is being answered, or None while the connection waits for one.
        self.exchange: Asker | None = None
        #: Time of the event loop at which it became idle, in s.
        self.idle_since = math.inf
        #: Such a connection is costly to replace, and the relay doesn't close it early.
        self.is_callback = False
        self._parser = httptools.HttpResponseParser(self)
        #: The last answer that was passed on as it was.
        self._plain = PlainAnswer()
        #: Called after the connection was aborted because its answer is not passed on, or None.
        self._on_ended: Callable[[], None] | None = None
        #: Data that is sent to the client at the end of the present call of `data_received`.
        self._out: list[bytes] = []
        self._begin_answer()

    def _begin_answer(self) -> None:
        self._reason = b""
        self._headers: list[tuple[bytes, bytes]] = []
        self._head_bytes = 0
        self._has_head = self._is_interim = self._is_chunked = self._is_complete = False
        #: True if the end of the connection is the end of the body.
        self._is_until_end = False
        self._keeps_alive = False
        #: Status of an answer that is held back until it is complete, else 0.
        self._held_status = 0
        #: True for the answer with which a relay sends the request back.
        self._is_busy = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self._connections.add(self)

    def data_received(self, data: bytes) -> None:
        exchange = self.exchange
        if exchange is None:
            # This answer belongs to no request.
            self.transport.abort()
            return
        if not self._head_bytes and self._may_pass(exchange) and self._is_plain(data):
            plain = self._plain
            status = plain.status
            marks = exchange.marks = plain.marks
            is_rejected = (status >= 400 or marks.output) and exchange.is_answered_better(status)
            if plain.batches[0]:
                self.replica.tally.add_batches(*plain.batches)
            if not is_rejected:
                exchange.on_answer_begins(status)
                if (sample := exchange.sample) is not None:
                    sample.response = extend(sample.response, data[len(plain.head) :])
                if exchange.id:
                    data = data.replace(b"\r\n", b"\r\nX-Request-Id: %b\r\n" % exchange.id, 1)
                exchange.client.write(data)
            if plain.concurrency != self.replica.limit and self.replica.is_model_server:
                self.replica.on_announced(plain.concurrency)
            self._wait(exchange, is_reusable=True)
            if is_rejected:
                exchange.on_rejected(status)
            else:
                exchange.on_answered()
            return
        exchange.client.on_activity()
        if not self._has_head:
            self._head_bytes += len(data)
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade as change:
            self.exchange = None
            exchange.on_upgraded(b"".join(self._out), data[change.args[0] :])
            return
        except httptools.HttpParserError as error:
            if self._on_ended is not None:
                self.exchange = None
                self.transport.abort()
                self._on_ended()
                return
            if not self._is_complete:
                self._fail(exchange, f"its response cannot be read: {error.__context__ or error}")
                return
            # Bytes after a complete answer belong to no request.
            self._keeps_alive = False
        if not self._has_head and self._head_bytes > MAX_HEAD_BYTES:
            self._fail(exchange, f"the head of its response has more than {MAX_HEAD_BYTES} bytes")
            return
        if self._is_busy:
            self._out.clear()
            if self._is_complete:
                keeps_alive = self._keeps_alive
                self._begin_answer()
                self._wait(exchange, is_reusable=keeps_alive)
                exchange.on_busy()
            return
        if self._held_status:
            if not self._is_complete:
                return
            exchange.on_answer_begins(self._held_status)
        if self._out:
            exchange.client.write(self._out[0] if len(self._out) == 1 else b"".join(self._out))
            self._out.clear()
        if self._is_complete:
            keeps_alive = self._keeps_alive
            self._begin_answer()
            self._wait(exchange, is_reusable=keeps_alive)
            exchange.on_answered()

    def _is_plain(self, data: bytes) -> bool:
        """Returns True if `data` is a complete answer that needs no change."""
        if len(data) == self._plain.size and data.startswith(self._plain.head):
            return True
        if (plain := read_plain_answer(data)) is None:
            return False
        self._plain = plain
        if plain.concurrency and self.replica.is_model_server:
            self.replica.has_announced = True
        return True

    @staticmethod
    def _may_pass(exchange: Asker) -> bool:
        """Returns True if the client can get an answer unchanged."""
        return (
            exchange.is_received
            and not exchange.closes_client
            and exchange.request.method != b"HEAD"
        )

    # The parser calls these.

    def on_status(self, reason: bytes) -> None:
        self._reason += reason

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self._has_head:
            self._headers.append((name, value))

    def on_headers_complete(self) -> None:
        exchange, status = self.exchange, self._parser.get_status_code()
        if self._is_complete or exchange is None:
            raise ValueError("a second answer")
        if status < 200 and status != 101:
            self._is_interim = True
            # The gateway itself has answered `Expect`, and HTTP/1.0 has no interim answers.
            if status != 100 and not exchange.request.headers.is_old:
                interim = make_answer_head(
                    status, self._reason, exchange.adapt(self._headers), has_body=False,
                    is_old=False, closes=False,
                )  # fmt: skip
                exchange.client.write(interim.data)
            return
        if status == 101 and not exchange.request.headers.upgrade:
            # Otherwise it would get the next requests of this client, which may be for other
            # services.
            raise ValueError("it changes the protocol, for which nobody has asked")
        if exchange.may_be_sent_again() and (MOVED, b"yes") in self._headers:
            self._on_ended = exchange.on_refused
            raise ValueError("the worker does not have the attempt any more")
        if exchange.may_be_sent_back and (BUSY, b"yes") in self._headers:
            self._is_busy = self._has_head = True
            # The parser would wait for the body of an answer to HEAD.
            self._is_complete = exchange.request.method == b"HEAD"
            self._keeps_alive = self._parser.should_keep_alive() and not self._is_complete
            return
        exchange.marks = read_marks(b"".join([b"%b: %b\r\n" % each for each in self._headers]))
        if exchange.is_answered_better(status):
            self._on_ended = partial(exchange.on_rejected, status)
            raise ValueError("the next version has failed")
        self._has_head = True
        request, headers = exchange.request, exchange.request.headers
        has_body = request.method != b"HEAD" and status not in (101, 204, 304)
        self._keeps_alive = self._parser.should_keep_alive()
        may_hold = exchange.is_received and exchange.may_be_sent_again()
        adapted = exchange.with_id(exchange.adapt(self._headers))
        head, self._is_chunked, self._is_until_end, length = make_answer_head(
            status, self._reason, adapted, has_body=has_body,
            is_old=headers.is_old, closes=exchange.closes_client or not exchange.is_received,
            upgrade=headers.upgrade if status == 101 else b"",
        )  # fmt: skip
        self.replica.tally.add_batches(*read_batches(head))
        if self.replica.is_model_server:
            self.replica.on_announced(read_concurrency(head))
        if may_hold and length is not None and length <= MAX_HELD_BYTES:
            self._held_status = status
        else:
            exchange.on_answer_begins(status)
        if self._is_until_end:
            self._keeps_alive = False
            if not self._is_chunked:
                exchange.closes_client = True
        self._out.append(head)
        if request.method == b"HEAD":
            # The parser expects a body, because it does not know the request.
            self._is_complete = True
            self._parser = httptools.HttpResponseParser(self)

    def on_body(self, data: bytes) -> None:
        if self._is_complete:
            return
        if self.exchange is not None and (sample := self.exchange.sample) is not None:
            sample.response = extend(sample.response, data)
        if self._is_chunked:
            self._out += (b"%x\r\n" % len(data), data, b"\r\n")
        else:
            self._out.append(data)

    def on_message_complete(self) -> None:
        if self._is_interim:
            self._begin_answer()
        elif not self._is_complete and not self._is_until_end:
            self._is_complete = True
            if self._is_chunked:
                self._out.append(b"0\r\n\r\n")

    def _wait(self, exchange: Asker, *, is_reusable: bool) -> None:
        """Waits for the next request after an answer, or closes the connection."""
        self.exchange = None
        # An endpoint may answer before it has read the whole request.
        is_sent = exchange.is_received and not self.transport.get_write_buffer_size()
        replica = self.replica
        if is_reusable and is_sent and len(replica.idle) < MAX_IDLE and not replica.is_gone:
            self.idle_since = exchange.now()
            replica.idle.append(self)
        else:
            self.transport.close()

    def _fail(self, exchange: Asker, reason: str) -> None:
        self.exchange = None
        self.transport.abort()
        exchange.on_lost(reason)

    def connection_lost(self, error: Exception | None) -> None:
        self._connections.discard(self)
        exchange, self.exchange = self.exchange, None
        if exchange is None:
            if self in self.replica.idle:
                self.replica.idle.remove(self)
        elif self._has_head and self._is_until_end and error is None:
            if self._is_chunked:
                exchange.client.write(b"0\r\n\r\n")
            exchange.on_answered()
        else:
            exchange.on_lost("it closed the connection")

    def pause_writing(self) -> None:
        if self.exchange is not None:
            self.exchange.client.block(True)

    def resume_writing(self) -> None:
        if self.exchange is not None:
            self.exchange.client.block(False)
