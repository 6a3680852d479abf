"""Reads the head of a request, and makes the head that is sent to the endpoint.

A service runs the code of any user, so it gets no credentials of users. A client cannot forge the
headers that the gateway adds: headers with such names are removed first, even when they are written
with `_`, which many programs treat like `-`.

Most clients send the same headers with each request of a connection. So the results for the headers
are kept separately from the first line and the length of the body, and are computed once. This
module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from grampus.domain.base_urls import is_from_openai
from grampus.gateway.core.answers import Form
from grampus.gateway.core.body_length import split_length
from grampus.gateway.core.credentials import without_own_cookies
from grampus.gateway.core.forwarded import Sender
from grampus.gateway.core.hop_by_hop import HOP_BY_HOP, named_by_connection
from grampus.gateway.core.request_target import is_inference

#: Headers that the gateway sets itself.
_OWN = frozenset(
    {
        b"authorization", b"content-length", b"expect", b"forwarded", b"proxy-authorization",
        b"x-forwarded-for", b"x-forwarded-host", b"x-forwarded-port", b"x-forwarded-prefix",
        b"x-forwarded-proto", b"x-real-ip",
    }
)  # fmt: skip
_DROPPED = HOP_BY_HOP | _OWN | {b"host"}
#: Protocols to which a connection may change. Others, such as h2c, would carry requests that the
#: gateway does not see.
UPGRADES = frozenset({b"websocket"})
#: Limit of a deadline in ms. Longer ones are shortened to it.
MAX_DEADLINE_MS = 24 * 3600 * 1000
#: A longer `X-Request-Id` is cut off in answers and logs.
MAX_ID_BYTES = 512
_FIRST_LINE = re.compile(rb"(GET|HEAD|POST|PUT|PATCH|DELETE) (/[!-~]*) HTTP/1\.1\r\n")


class BadRequest(Exception):
    """Raised for a request that cannot be passed on. `status` is that of the answer."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(reason)
        self.status = status


class Headers:
    """The headers of a request, with the values that the gateway uses."""

    def __init__(
        self,
        pairs: Sequence[tuple[bytes, bytes]],
        *,
        is_old: bool = False,
        keeps_alive: bool = True,
        upgrades: bool = False,
    ) -> None:
        """`is_old` says that the client speaks HTTP/1.0. `upgrades` says that it asks for one of
        `UPGRADES`. Raises BadRequest."""
        self.pairs = pairs
        #: Value that the router keeps for later requests with these headers.
        self.kept: object = None
        #: Who has sent them; None until the router has found that out.
        self.sender: Sender | None = None
        self.is_old = is_old
        self.keeps_alive = keeps_alive and not is_old
        self.authorization = self.cookies = self.origin = self.host = ""
        #: `Sec-Fetch-Site` and `Sec-Fetch-Dest`: who has caused the request, and what it is for.
        self.fetch_site = self.fetch_dest = ""
        self.expects = self.is_chunked = self.wants_html = False
        #: How long the client waits for the answer, in ms; None if it has sent no deadline.
        self.deadline: int | None = None
        #: The client's own ID for the request, or b"". Only records get all of a long one.
        self.request_id = self.whole_id = b""
        #: Only this revision of the service may answer; None if any may.
        self.revision: int | None = None
        #: True for a preflight's request to a revision, which isn't recorded.
        self.is_trial = False
        #: True for a request of a preflight, which doesn't count as the service's traffic.
        self.is_preflight = False
        self.upgrade = b""
        #: How a model reads the body: as CSV, and ignoring unknown inputs.
        self.is_csv = self.is_lenient = False
        #: Length of the body; None if it is not announced.
        self.length: int | None = None
        hosts = 0
        for name, value in pairs:
            match name.lower():
                case b"host":
                    self.host = value.decode("latin-1").strip()
                    hosts += 1
                case b"cookie":
                    text = value.decode("latin-1")
                    self.cookies = f"{self.cookies}; {text}" if self.cookies else text
                case b"origin":
                    self.origin = value.decode("latin-1").strip()
                case b"sec-fetch-site":
                    self.fetch_site = value.decode("latin-1").strip()
                case b"sec-fetch-dest":
                    self.fetch_dest = value.decode("latin-1").strip()
                case b"accept":
                    self.wants_html = b"text/html" in value
                case b"expect":
                    # HTTP/1.0 has no interim answers.
                    self.expects = not is_old and value.strip().lower() == b"100-continue"
                case b"authorization":
                    self.authorization = value.decode("latin-1").strip()
                case b"content-length":
                    self.length = int(value)
                case b"content-type":
                    self.is_csv = b"csv" in value.partition(b";")[0].lower()
                case b"ignore-unknown-inputs":
                    self.is_lenient = value.strip() == b"true"
                case b"grampus-deadline":
                    self.deadline = _read_deadline(value.strip())
                case b"x-request-id":
                    self.whole_id = value.strip()
                    self.request_id = self.whole_id[:MAX_ID_BYTES]
                case b"grampus-revision":
                    self.revision = _read_revision(value.strip())
                case b"grampus-preflight":
                    self.is_preflight = True
                case b"upgrade" if upgrades and _is_passed_upgrade(name, value):
                    self.upgrade = value.strip().lower()
                case b"transfer-encoding":
                    if value.strip().lower() != b"chunked":
                        raise BadRequest(501, "the only `Transfer-Encoding` is `chunked`")
                    self.is_chunked = True
        self.is_trial = self.is_preflight and self.revision is not None
        if hosts > 1:
            raise BadRequest(400, "there are several headers `Host`")
        if not hosts and not is_old:
            raise BadRequest(400, "the header `Host` is missing")
        if upgrades and (self.is_chunked or self.length):
            raise BadRequest(400, "a request for a WebSocket must not have a body")

    @property
    def for_service(self) -> bytes:
        """The header lines that a service gets, without `Host` and the length of the body."""
        lines = []
        dropped = _DROPPED | named_by_connection(self.pairs)
        for name, value in self.pairs:
            lower = name.lower()
            if lower in dropped or lower.startswith(b"grampus"):
                continue
            if b"_" in lower and _is_own(lower.replace(b"_", b"-")):
                continue
            if lower == b"cookie":
                value = without_own_cookies(value.decode("latin-1")).encode("latin-1")
                if not value:
                    continue
            lines.append(b"%b: %b\r\n" % (name, value))
        lines.append(b"Via: %b grampus\r\n" % (b"1.0" if self.is_old else b"1.1"))
        return b"".join(lines)

    @property
    def for_relay(self) -> bytes:
        """The header lines that a relay passes on: all but hop-by-hop headers, the limit, and
        length and deadline, which are written for each request."""
        dropped = HOP_BY_HOP | {b"content-length", b"grampus-deadline", b"grampus-limit"}
        return b"".join(b"%b: %b\r\n" % (n, v) for n, v in self.pairs if n.lower() not in dropped)

    @property
    def framing(self) -> bytes:
        """The last lines of the head that is sent to the endpoint. They say how the body is
        framed."""
        if self.upgrade:
            return b"Connection: Upgrade\r\nUpgrade: %b\r\n\r\n" % self.upgrade
        return b"Transfer-Encoding: chunked\r\n\r\n" if self.is_chunked else b"\r\n"


class Request(NamedTuple):
    method: bytes
    target: bytes
    headers: Headers
    #: Length of the body; None if it is not announced.
    length: int | None = None

    @property
    def has_body(self) -> bool:
        return bool(self.length) or self.headers.is_chunked

    @property
    def may_repeat(self) -> bool:
        """True if the request changes nothing, so that it can be sent again."""
        return self.method in (b"GET", b"HEAD")

    @property
    def answer_form(self) -> Form:
        """The format in which the gateway writes an answer of its own to this request."""
        if is_inference(self.target):
            return Form.JSON
        if self.headers.wants_html:
            return Form.HTML
        path = self.target.partition(b"?")[0].decode("latin-1")
        return Form.OPENAI if is_from_openai(path) else Form.TEXT


class SameHeaders:
    """Reads requests without the parser if their headers, except for the length, are the same as
    those of an earlier request."""

    def __init__(self, lines: bytes, headers: Headers) -> None:
        """`lines` are all lines of a head that the parser has accepted, without the first line and
        the length."""
        self._lines = lines
        self._headers = headers
        #: The last head that was read, and its request. Most programs send the same head again.
        self._head = b""
        self._last: Request | None = None

    @classmethod
    def of(cls, data: bytes, request: Request) -> SameHeaders | None:
        """Returns a reader for requests with the headers of `request`, with which `data` begins.
        Returns None if later requests need the parser, for example because of a chunked body."""
        headers = request.headers
        if not headers.keeps_alive or headers.upgrade or headers.is_chunked or headers.expects:
            return None
        found = _take_apart(data)
        # A folded line, which continues the one before it, could belong to the length of the next
        # request.
        if found is None or b"\n " in found[1] or b"\n\t" in found[1]:
            return None
        if b"content-length" in found[1].lower():
            return None
        return cls(found[1], headers)

    def read(self, data: bytes) -> tuple[Request, int] | None:
        """Returns the request and the offset of its body. Returns None if the parser has to read
        `data`: the headers differ, or there is more than one request."""
        last, begins = self._last, len(self._head)
        if last is not None and data.startswith(self._head):
            return (last, begins) if len(data) - begins <= (last.length or 0) else None
        line = _FIRST_LINE.match(data)
        if line is None:
            return None
        if line.end() + len(self._lines) == len(data) and data.endswith(self._lines):
            return Request(line[1], line[2], self._headers), len(data)
        found = _take_apart(data)
        if found is None:
            return None
        first, lines, length, end = found
        if lines != self._lines or len(data) - end > (length or 0):
            return None
        request = Request(first[1], first[2], self._headers, length)
        self._head, self._last = data[:end], request
        return request, end


def head_without_upgrade(
    method: bytes, target: bytes, version: str, pairs: Sequence[tuple[bytes, bytes]]
) -> bytes:
    """Returns the head of a request as if it did not offer another protocol; b"" if the protocol is
    one of `UPGRADES`. Java's HTTP client and `curl --http2` offer h2c, and go on without it."""
    if any(_is_passed_upgrade(*pair) for pair in pairs):
        return b""
    lines = (b"%b: %b\r\n" % pair for pair in pairs if pair[0].lower() != b"upgrade")
    return b"%b %b HTTP/%b\r\n%b\r\n" % (method, target, version.encode(), b"".join(lines))


def _is_passed_upgrade(name: bytes, value: bytes) -> bool:
    return name.lower() == b"upgrade" and value.strip().lower() in UPGRADES


def _take_apart(data: bytes) -> tuple[re.Match[bytes], bytes, int | None, int] | None:
    """Returns the match of the first line, the other lines without the length, the length, and the
    offset of the body. Returns None if `data` does not begin with a complete head of the usual
    form."""
    end = data.find(b"\r\n\r\n") + 4
    first = _FIRST_LINE.match(data)
    if first is None or end < first.end():
        return None
    lines, length = split_length(data, first.end(), end) or (data[first.end() : end], None)
    return first, lines, length, end


def _read_deadline(text: bytes) -> int:
    if not (text.isdigit() and len(text) < 20):
        reason = "`Grampus-Deadline` must be a whole number of milliseconds"
        raise BadRequest(400, reason)
    return min(int(text), MAX_DEADLINE_MS)


def _read_revision(text: bytes) -> int:
    if not (text.isdigit() and len(text) < 20):
        raise BadRequest(400, "`Grampus-Revision` must be the number of a revision, such as 3")
    return int(text)


def _is_own(name: bytes) -> bool:
    return name in _OWN or name.startswith(b"grampus")
