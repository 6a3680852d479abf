"""Reads plain requests for one key, and writes their responses, at a fraction of h11's cost.

Rule: this module refuses nothing. It recognizes a strict subset of HTTP/1.1, and leaves everything
else to h11: a head that arrives in pieces, chunks, `Expect`, upgrades, and whatever is malformed.
The application gets the same scope either way.
"""

from __future__ import annotations

import asyncio
import hmac
import logging
import re
from collections.abc import Callable
from http import HTTPStatus
from typing import NamedTuple

from starlette.types import ASGIApp, Message, Scope

from grampus.api.requests.bodies import BODY_HAS_ARRIVED
from grampus.ledger.keys.limits import VALUE_LIMIT

log = logging.getLogger("uvicorn.error")

RawHeaders = list[tuple[bytes, bytes]]

_MAX_HEAD_BYTES = 4096
_REQUEST_LINE = re.compile(rb"(GET|PUT) (/api/v1/kv/[!-~]{0,2000}) HTTP/1\.1\r\n")
_HEADER = re.compile(rb"([A-Za-z0-9-]+): ([!-~](?:[ -~]*[!-~])?)")
_NEED_H11 = frozenset({b"transfer-encoding", b"expect", b"upgrade"})
_STATUS_LINES = {each.value: f"HTTP/1.1 {each.value} {each.phrase}".encode() for each in HTTPStatus}


class Head(NamedTuple):
    method: str
    target: bytes
    headers: RawHeaders
    #: Where the body starts, and its length in bytes.
    end: int
    body_size: int


class HeadReader:
    """Reads the heads of one connection, whose headers are usually the same each time."""

    def __init__(self) -> None:
        self._last_block = b""
        self._last_parsed: tuple[RawHeaders, int] | None = None

    def read(self, data: bytes) -> Head | None:
        """Returns the head at the start of `data`, or None if h11 has to read it."""
        if (line := _REQUEST_LINE.match(data)) is None:
            return None
        if (end := data.find(b"\r\n\r\n", line.end(), _MAX_HEAD_BYTES)) < 0:
            return None
        block = data[line.end() : end]
        # A proxy sends the tokens of several users over one connection.
        if not hmac.compare_digest(block, self._last_block):
            self._last_block, self._last_parsed = block, _parse_headers(block)
        if self._last_parsed is None:
            return None
        headers, body_size = self._last_parsed
        return Head(line[1].decode(), line[2], headers.copy(), end + 4, body_size)


def _parse_headers(block: bytes) -> tuple[RawHeaders, int] | None:
    """Returns the headers and the size of the body, or None if they aren't plain."""
    headers: dict[bytes, bytes] = {}
    for line in block.split(b"\r\n"):
        found = _HEADER.fullmatch(line)
        if found is None or (name := found[1].lower()) in headers or name in _NEED_H11:
            return None
        headers[name] = found[2]
    if b"host" not in headers or headers.get(b"connection", b"keep-alive").lower() != b"keep-alive":
        return None
    size = headers.get(b"content-length", b"0")
    if not size.isdigit() or len(size) > 9 or int(size) > VALUE_LIMIT:
        return None
    return list(headers.items()), int(size)


class PlainExchange:
    """One request and its response, which must be a single piece with its `Content-Length`."""

    def __init__(
        self,
        transport: asyncio.Transport,
        body_size: int,
        default_headers: RawHeaders,
        on_response: Callable[[], None],
    ) -> None:
        self._transport = transport
        self._default_headers = default_headers
        self._on_response = on_response
        #: How many bytes of the body haven't arrived yet.
        self.missing = body_size
        self.is_answered = False
        self._unread = b""
        self._is_read = self._is_disconnected = False
        self._changed: asyncio.Event | None = None
        self._head = b""

    def feed(self, data: bytes) -> bytes:
        """Takes the part of `data` that belongs to the body, and returns the rest."""
        piece = data[: self.missing]
        self._unread += piece
        self.missing -= len(piece)
        self._wake()
        return data[len(piece) :]

    def disconnect(self) -> None:
        self._is_disconnected = True
        self._wake()

    def _wake(self) -> None:
        if self._changed is not None:
            self._changed.set()

    async def run(self, app: ASGIApp, scope: Scope) -> None:
        scope[BODY_HAS_ARRIVED] = not self.missing
        try:
            await app(scope, self._receive, self._send)
        except Exception:
            log.exception("Exception in ASGI application")
            self._transport.close()
        finally:
            if not self.is_answered:
                self._transport.close()

    async def _receive(self) -> Message:
        while not (self._is_disconnected or self.is_answered):
            if self._unread or not (self.missing or self._is_read):
                body, self._unread, self._is_read = self._unread, b"", True
                return {"type": "http.request", "body": body, "more_body": self.missing > 0}
            self._changed = asyncio.Event()
            await self._changed.wait()
        return {"type": "http.disconnect"}

    async def _send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self._head = _encode_head(message["status"], self._default_headers + message["headers"])
        elif message.get("more_body"):
            raise RuntimeError("the response to a request for one key can't be a stream")
        elif not self._is_disconnected:
            self._transport.write(self._head + message["body"])
            self.is_answered = True
            self._on_response()


def _encode_head(status: int, headers: RawHeaders) -> bytes:
    head = b"\r\n".join([_STATUS_LINES[status], *map(b": ".join, headers)])
    if not head.count(b"\n") == head.count(b"\r") == len(headers):
        raise RuntimeError("a header of the response contains a line break")
    return head + b"\r\n\r\n"
