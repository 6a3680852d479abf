"""Compresses answers for clients that accept gzip, because lists of thousands of tasks are
megabytes of similar text.

Rule: only complete texts of `MEDIA_TYPES` are compressed. Streams and downloads pass unchanged and
without a delay. Starlette's `GZipMiddleware` only takes the types to leave out, ignores `q=0`, and
does not mark the ETag of a compressed answer.
"""

from __future__ import annotations

import asyncio
import gzip

from starlette.datastructures import MutableHeaders
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from grampus.api.headers import header_of

MEDIA_TYPES = frozenset({"application/json", "application/problem+json", "text/plain"})
#: Minimum size of a compressed answer. Smaller ones fit into one packet, so compression would not
#: make them faster.
MIN_BYTES = 1_000
#: Maximum size that is compressed on the event loop. Larger answers would block it, so they are
#: compressed on a thread.
MAX_INLINE_BYTES = 64 * 1024
#: Compression level of zlib. Higher levels take far more time, for a slightly smaller result.
LEVEL = 1


class Compression:
    """ASGI middleware, inside `HeadRequests`, so that HEAD has the headers of the compressed
    answer."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        #: The message with status and headers of a text. It is sent when the size of the body is
        #: known.
        begin: Message | None = None

        async def compressed(message: Message) -> None:
            nonlocal begin
            if message["type"] == "http.response.start" and _is_text(message):
                begin = message
                return
            if begin is not None:
                held, begin = begin, None
                body = message.get("body", b"")
                if len(body) >= MIN_BYTES and not message.get("more_body"):
                    headers = MutableHeaders(raw=held["headers"])
                    headers.add_vary_header("Accept-Encoding")
                    if accepts_gzip(header_of(scope, b"accept-encoding")):
                        message = {**message, "body": await _compress(body, headers)}
                await send(held)
            await send(message)

        await self._app(scope, receive, compressed)


async def compress_response(response: Response, accepted: str) -> Response:
    """Does the middleware's work in advance. `accepted` is the header `Accept-Encoding`."""
    is_text = _is_text({"headers": response.raw_headers})
    if is_text and len(response.body) >= MIN_BYTES and accepts_gzip(accepted):
        response.headers.add_vary_header("Accept-Encoding")
        response.body = await _compress(bytes(response.body), response.headers)
    return response


def accepts_gzip(header: str) -> bool:
    """Returns True if the header `Accept-Encoding` names gzip, with a weight above 0."""
    for each in header.lower().split(","):
        coding, _, weight = each.partition(";")
        if coding.strip() == "gzip":
            return weight.replace(" ", "").rstrip("0") not in ("q=", "q=0.")
    return False


def _is_text(begin: Message) -> bool:
    media_type = header_of(begin, b"content-type").partition(";")[0].strip().lower()
    return media_type in MEDIA_TYPES and not header_of(begin, b"content-encoding")


async def _compress(body: bytes, headers: MutableHeaders) -> bytes:
    """Returns the compressed body, and changes the headers accordingly."""

    def compress() -> bytes:
        return gzip.compress(body, LEVEL, mtime=0)

    packed = compress() if len(body) <= MAX_INLINE_BYTES else await asyncio.to_thread(compress)
    headers["Content-Encoding"] = "gzip"
    headers["Content-Length"] = str(len(packed))
    etag = headers.get("etag", "")
    if etag.startswith('"'):
        # A strong tag would promise the same bytes with and without compression.
        headers["ETag"] = f"W/{etag}"
    return packed
