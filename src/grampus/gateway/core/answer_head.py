"""Makes the head of an answer for the client from the head that the endpoint has sent.

This module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache
from typing import NamedTuple

from msgspec import Struct

from grampus.domain.answer_quality import PINNED_LINE, Filled, Quality, read_filled, read_output
from grampus.gateway.core.body_length import split_length
from grampus.gateway.core.concurrency import BUSY, read_concurrency
from grampus.gateway.core.hop_by_hop import HOP_BY_HOP, named_by_connection
from grampus.gateway.core.mount import MOUNTED

#: Header in the answer of a relay that does not have the attempt any more. It tells the gateway
#: that the request has reached no service.
MOVED = b"Grampus-Moved"
#: Header in an answer with the status 500 from a replica of a model: Grampus has failed, and the
#: model hasn't.
_OWN_FAULT = b"Grampus-Fault: grampus\r\n"
_MARK = re.compile(rb"Grampus-(?:Fault|Filled|Output|Pinned):")
REQUEST_ID = b"X-Request-Id"
#: First line of an answer that may be passed on unchanged. Answers with other statuses have no
#: body, or are not for the client.
_PLAIN = re.compile(rb"HTTP/1\.1 (?:20[0-35-9]|30[0-35-9]|[45]\d\d) [\t -~]*\Z")
#: A header line in lower case; the groups are its name and its value.
_LINE = re.compile(rb"([a-z0-9!#$%&'*+.^_`|~-]+):([\t -~\x80-\xff]*)\Z")
#: An answer with one of these headers has to be parsed.
_NOT_PLAIN = (
    HOP_BY_HOP | MOUNTED | {b"content-length", b"x-request-id", MOVED.lower(), BUSY.lower()}
)
#: Header of a replica of a model: its batches since the last answer, and the requests in them.
_BATCHES = re.compile(rb"\r\nGrampus-Batches: (\d{1,9}) (\d{1,9})\r\n")
#: Longer heads are always parsed, so that the cache of `_is_plain_head` stays small.
MAX_PLAIN_HEAD_BYTES = 2048
_OWN_COOKIES = (b"grampus-", b"__Host-grampus-")


class Marks(NamedTuple):
    """What a replica of a model says about its answer."""

    output: Quality = Quality.GOOD
    is_own_fault: bool = False
    #: True if the request has named a version.
    is_pinned: bool = False
    filled: Filled = frozenset()


NO_MARKS = Marks()


def read_marks(head: bytes) -> Marks:
    if _MARK.search(head) is None:
        return NO_MARKS
    return Marks(read_output(head), _OWN_FAULT in head, PINNED_LINE in head, read_filled(head))


class AnswerHead(NamedTuple):
    data: bytes
    #: True if the body is sent to the client in chunks.
    is_chunked: bool
    #: True if the end of the connection to the endpoint is the end of the body.
    is_until_end: bool
    #: Length of the body if the endpoint has announced it, else None.
    length: int | None


def make_answer_head(
    status: int,
    reason: bytes,
    headers: Sequence[tuple[bytes, bytes]],
    *,
    has_body: bool,
    is_old: bool,
    closes: bool,
    upgrade: bytes = b"",
) -> AnswerHead:
    """Returns the head that the client gets. `is_old` says that the client speaks HTTP/1.0, which
    has no chunks. `closes` says that its connection is closed afterwards. Raises ValueError if the
    body has a transfer coding that the client would not learn of."""
    lines = [b"HTTP/1.1 %d %b\r\n" % (status, reason)]
    length, is_chunked = None, False
    dropped = HOP_BY_HOP | named_by_connection(headers)
    for name, value in headers:
        lower = name.lower()
        if lower == b"transfer-encoding" and has_body:
            if is_chunked or value.strip().lower() != b"chunked":
                raise ValueError(
                    "the only `Transfer-Encoding` is `chunked`; compress with `Content-Encoding`"
                )
            is_chunked = True
        if lower == b"content-length":
            length = int(value)
        elif lower in dropped:
            continue
        elif lower == b"set-cookie" and value.lstrip().startswith(_OWN_COOKIES):
            # A service must not replace the login of its user.
            continue
        lines.append(b"%b: %b\r\n" % (name, value))
    is_until_end = has_body and length is None and not is_chunked
    if has_body and length is None:
        is_chunked = not is_old
        if is_chunked:
            lines.append(b"Transfer-Encoding: chunked\r\n")
        closes = closes or is_old
    if upgrade:
        lines.append(b"Connection: Upgrade\r\nUpgrade: %b\r\n" % upgrade)
    elif closes:
        lines.append(b"Connection: close\r\n")
    lines.append(b"\r\n")
    return AnswerHead(b"".join(lines), is_chunked and has_body, is_until_end, length)


def read_batches(head: bytes) -> tuple[int, int]:
    """Returns the numbers of batches, and of requests in them, that an answer with this head
    reports."""
    found = _BATCHES.search(head)
    return (0, 0) if found is None else (int(found[1]), int(found[2]))


class PlainAnswer(Struct, frozen=True):
    head: bytes = b""
    #: The length of the head and the body.
    size: int = 0
    status: int = 0
    #: The result of `read_batches`.
    batches: tuple[int, int] = (0, 0)
    marks: Marks = NO_MARKS
    concurrency: int = 0


def read_plain_answer(data: bytes) -> PlainAnswer | None:
    """Returns None unless `data` is one complete answer that may be passed on unchanged. Most short
    answers are, and this check is faster than the parser."""
    end = data.find(b"\r\n\r\n", 0, MAX_PLAIN_HEAD_BYTES + 2)
    found = _read_plain_head(data[: end + 4]) if end > 0 else None
    return found if found is not None and found.size == len(data) else None


@lru_cache(maxsize=1024)
def _read_plain_head(head: bytes) -> PlainAnswer | None:
    found = split_length(head, 0, len(head) - 2)
    if found is None or not _is_plain_head(found[0]):
        return None
    facts = read_batches(head), read_marks(head), read_concurrency(head)
    return PlainAnswer(head, len(head) + found[1], int(head[9:12]), *facts)


@lru_cache(maxsize=1024)
def _is_plain_head(head: bytes) -> bool:
    """Returns True if an answer with this head may be passed on unchanged. `head` has no length and
    no empty line. The cache works because most endpoints always send the same head."""
    first, *lines = head.split(b"\r\n")[:-1]
    if _PLAIN.match(first) is None:
        return False
    for line in lines:
        found = _LINE.match(line.lower())
        if found is None or (found[1] in _NOT_PLAIN and found[0] != b"connection: keep-alive"):
            return False
    return True
