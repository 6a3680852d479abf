"""Reads the bodies of events that other services send: JSON, or a form in either encoding."""

from __future__ import annotations

import codecs
import zlib
from collections.abc import Iterator
from email.message import Message
from email.parser import HeaderParser
from email.utils import collapse_rfc2231_value
from typing import Any
from urllib.parse import parse_qsl

import msgspec

from grampus.api.problems import HttpProblem
from grampus.domain.scalars.strict_json import decode_json
from grampus.domain.schedules.event_request import group_fields
from grampus.domain.schedules.event_schedule import MAX_EVENT_BYTES

FORM, MULTIPART = "application/x-www-form-urlencoded", "multipart/form-data"
#: The form field in which GitHub and Slack put the JSON of an event that they send as a form.
_PAYLOAD = "payload"
_MAX_FIELDS = 10_000
#: Character sets other than UTF-8 that a URL-encoded form may declare.
_CHARSETS = ("iso-8859-1", "windows-1252")
#: Maximum size of the headers of one part of a form, in bytes.
_MAX_PART_HEAD = 4096


def decompress(body: bytes, encoding: str) -> bytes:
    """Returns a body without its `Content-Encoding`. Raises HttpProblem."""
    if encoding.strip().lower() not in ("gzip", "x-gzip", "deflate"):
        return body  # Some senders name a character set there.
    stream = zlib.decompressobj(zlib.MAX_WBITS | 32)  # It accepts the headers of both formats.
    try:
        data = stream.decompress(body, MAX_EVENT_BYTES + 1)
    except zlib.error as error:
        raise HttpProblem("malformed", f"the event cannot be decompressed: {error}") from error
    if len(data) > MAX_EVENT_BYTES:
        text = f"an event is at most {MAX_EVENT_BYTES >> 20} MiB when it is decompressed"
        raise HttpProblem("too-large", text)
    if not stream.eof or stream.unused_data:
        raise HttpProblem("malformed", "the event is not exactly one complete compressed stream")
    return data


def read_event(body: bytes, content_type: str) -> tuple[bytes, Any]:
    """Returns an event as JSON on one line, and its value. Raises HttpProblem.

    An empty body becomes an empty object. The fields of a form become strings, and repeated ones
    lists; if `payload` is its only field, the event is the JSON in it. A body that is JSON is read
    as JSON even if its content type is that of a form, because `curl -d` sends it so."""
    body = body.removeprefix(codecs.BOM_UTF8).strip()
    kind = content_type.partition(";")[0].strip().lower()
    if kind in (FORM, MULTIPART) and body[:1] not in (b"{", b"[", b""):
        body = _read_form(body, content_type, kind)
    if not body:
        return b"{}", {}
    try:
        value = decode_json(body)
        # `format` keeps numbers as they were written.
        return msgspec.json.format(body, indent=-1), value
    except (msgspec.DecodeError, RecursionError) as error:
        text = f"the event is not valid JSON: {error}"
        if body[:1] not in b"{[":
            text += '; send JSON in UTF-8, such as {"text": "…"}, or a form'
        raise HttpProblem("malformed", text) from error


def _read_form(body: bytes, content_type: str, kind: str) -> bytes:
    try:
        if kind == MULTIPART:
            fields = group_fields(_read_parts(body, content_type))
        else:
            fields = group_fields(_read_pairs(body, content_type))
        payload = fields.get(_PAYLOAD)
        if len(fields) == 1 and isinstance(payload, str):
            return payload.encode()
        return msgspec.json.encode(fields)
    except (ValueError, LookupError) as error:
        raise HttpProblem("malformed", f"the form cannot be read: {error}") from error


def _read_pairs(body: bytes, content_type: str) -> list[tuple[str, str]]:
    """Returns the fields of a URL-encoded form. Raises ValueError."""

    def read(charset: str) -> list[tuple[str, str]]:
        return parse_qsl(body.decode(charset), True, False, charset, "strict", _MAX_FIELDS)

    try:
        # This comes first, because some clients declare ISO-8859-1 whatever they send.
        return read("utf-8")
    except UnicodeDecodeError:
        described = Message()
        described["Content-Type"] = content_type
        if (charset := described.get_content_charset("")) not in _CHARSETS:
            raise ValueError(f"it is not UTF-8, nor declared as {' or '.join(_CHARSETS)}") from None
        return read(charset)


def _read_parts(body: bytes, content_type: str) -> Iterator[tuple[str, str]]:
    """Yields the fields of a form of RFC 7578. Raises ValueError, and LookupError for an unknown
    character set."""
    described = Message()
    described["Content-Type"] = content_type
    boundary = described.get_boundary()
    if not boundary:
        raise ValueError("its Content-Type has no boundary")
    _, *parts = (b"\r\n" + body).split(b"\r\n--" + boundary.encode(), _MAX_FIELDS + 2)
    if len(parts) > _MAX_FIELDS + 1:
        raise ValueError(f"it has more than {_MAX_FIELDS} fields")
    if not parts or not parts.pop().startswith(b"--"):
        raise ValueError("its last boundary is missing")
    for part in parts:
        head, separator, content = part.partition(b"\r\n\r\n")
        if not separator or len(head) > _MAX_PART_HEAD:
            raise ValueError("a part has no valid headers")
        headers = HeaderParser().parsestr(head.decode().lstrip())
        name = collapse_rfc2231_value(headers.get_param("name", "", "content-disposition"))
        if not name:
            raise ValueError("a part has no name")
        if headers.get_filename():
            raise ValueError(f"{name[:80]!r} is a file, and an event has only text: send its URL")
        yield name, content.decode(headers.get_content_charset("utf-8"))
