"""Reads plain requests for keys, at a fraction of h11's cost.

Rule: this module refuses nothing. It recognizes a strict subset of HTTP/1.1, and leaves everything
else to h11: a head that arrives in pieces, chunks, `Expect`, upgrades, ranges, and whatever is
malformed.
"""

from __future__ import annotations

import hmac
import re
from collections.abc import Iterable
from http import HTTPStatus

from msgspec import Struct

from grampus.ledger.keys.limits import VALUE_LIMIT

SEEN, IF_MATCH, IF_NONE_MATCH = b"grampus-seen", b"if-match", b"if-none-match"
WRITE = b"grampus-write"
_MAX_HEAD_BYTES = 4096
_REQUEST_LINE = re.compile(
    rb"(GET|PUT|POST|DELETE) (/api/v1/(?:kv[/?:]|locks/)[!-~]{0,2000}) HTTP/1\.1\r\n"
)
_HEADER = re.compile(rb"([A-Za-z0-9-]+): ([!-~](?:[ -~]*[!-~])?)")
_WRITE_LINE, _VALUE = b"\r\nGrampus-Write: ", re.compile(rb"[!-~](?:[ -~]*[!-~])?")
_NOT_PLAIN = frozenset({b"transfer-encoding", b"expect", b"upgrade", b"content-range"})
#: The headers that say nothing about the sender, and change from one request to the next.
_CHANGING = (b"content-length", SEEN, IF_MATCH, IF_NONE_MATCH, WRITE)


class Headers(Struct, frozen=True):
    by_name: dict[bytes, bytes]
    body_size: int
    #: All headers that may say who the sender is. Compare them in constant time: a proxy sends the
    #: tokens of several users over one connection.
    identity: bytes


class Head(Struct, frozen=True):
    method: bytes
    target: bytes
    headers: Headers
    #: Where the body starts.
    end: int
    #: The value of the header `Grampus-Write`, which `headers` may lack.
    write: bytes = b""


class HeadReader:
    """Reads the heads of one connection, whose headers are usually the same each time."""

    def __init__(self) -> None:
        self._last_block = b""
        self._last_parsed: Headers | None = None

    def read(self, data: bytes) -> Head | None:
        """Returns the head at the start of `data`, or None if h11 has to read it."""
        if (line := _REQUEST_LINE.match(data)) is None:
            return None
        start = line.end()
        if (end := data.find(b"\r\n\r\n", start, _MAX_HEAD_BYTES)) < 0:
            return None
        # Our clients send it last, so that the other headers needn't be parsed again.
        block, _, write = data[start:end].partition(_WRITE_LINE)
        if not _VALUE.fullmatch(write):
            block, write = data[start:end], b""
        if not hmac.compare_digest(block, self._last_block):
            self._last_block, self._last_parsed = block, _parse_headers(block)
        if self._last_parsed is None:
            return None
        headers = self._last_parsed
        return Head(line[1], line[2], headers, end + 4, headers.by_name.get(WRITE, write))


def _parse_headers(block: bytes) -> Headers | None:
    """Returns None if they aren't plain."""
    headers: dict[bytes, bytes] = {}
    identity = []
    for line in block.split(b"\r\n"):
        found = _HEADER.fullmatch(line)
        if found is None or (name := found[1].lower()) in headers or name in _NOT_PLAIN:
            return None
        headers[name] = found[2]
        if name not in _CHANGING:
            identity.append(line)
    if b"host" not in headers or headers.get(b"connection", b"keep-alive").lower() != b"keep-alive":
        return None
    size = headers.get(b"content-length", b"0")
    if not size.isdigit() or len(size) > 9 or int(size) > VALUE_LIMIT:
        return None
    return Headers(headers, int(size), b"\n".join(identity))


def encode_status(status: int) -> bytes:
    return f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\n".encode()


def encode_headers(headers: Iterable[tuple[bytes, bytes]]) -> bytes:
    lines = [b"%s: %s\r\n" % header for header in headers]
    encoded = b"".join(lines)
    if not encoded.count(b"\n") == encoded.count(b"\r") == len(lines):
        raise RuntimeError("a header of the response contains a line break")
    return encoded


def encode_chunk(data: bytes) -> bytes:
    """Returns one piece of a streamed response. An empty one is its end."""
    return b"%x\r\n%s\r\n" % (len(data), data)
