"""Sends requests to signed URLs of a bucket, and keeps those URLs out of logs and errors."""

from __future__ import annotations

import asyncio
import os
import re
import ssl
from collections.abc import AsyncIterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    import httpx

#: In seconds. A machine without a route to the bucket notices that after `connect`.
_TIMEOUTS = {"connect": 3.0, "read": 30.0, "write": 30.0, "pool": None}
_REQUEST_TIMEOUT_S = 300.0
#: Limit for a response that isn't part of an object.
_ANSWER_BYTES = 4 << 20
_SEND_BYTES = 256 << 10


class RequestFailed(Exception):
    """Its text has no URL. `status` is 0 if there was no complete response."""

    def __init__(self, text: str, status: int = 0, *, has_no_route: bool = False) -> None:
        super().__init__(text)
        self.status, self.has_no_route = status, has_no_route

    @property
    def is_throttled(self) -> bool:
        return self.status in (429, 503)

    @property
    def is_refusal(self) -> bool:
        """Whether the same request would fail again."""
        return (300 <= self.status < 500 and self.status not in (408, 429)) or self.status == 501


class Answer(NamedTuple):
    body: bytes
    etag: str
    #: True if the object has a version, so deleting it frees no space.
    is_versioned: bool = False


class BucketHttp:
    """It uses httpx's transport, because httpx's client logs each URL and follows proxies."""

    def __init__(self) -> None:
        self._transports: dict[bytes | None, httpx.AsyncHTTPTransport] = {}

    async def send(
        self,
        method: str,
        url: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        *,
        ca: bytes = b"",
        limit: int = _ANSWER_BYTES,
    ) -> Answer:
        """Raises RequestFailed unless the response is a success of at most `limit` bytes."""
        import httpx

        try:
            async with asyncio.timeout(_REQUEST_TIMEOUT_S):
                length = {"content-length": str(len(body))} if method in ("PUT", "POST") else {}
                request = httpx.Request(
                    method, url, headers={**length, **headers},
                    content=_slices(body) if body else None, extensions={"timeout": _TIMEOUTS},
                )  # fmt: skip
                transport = await self._connect(ca if url.startswith("https:") else None)
                response = await transport.handle_async_request(request)
                try:
                    return await _read(response, limit)
                finally:
                    await response.aclose()
        except (httpx.HTTPError, httpx.InvalidURL, OSError) as error:
            has_no_route = isinstance(error, httpx.ConnectTimeout | httpx.ConnectError)
            failure = RequestFailed(_describe(error), has_no_route=has_no_route)
        raise failure  # Outside of `except`, it doesn't carry the original error along.

    async def _connect(self, ca: bytes | None) -> httpx.AsyncHTTPTransport:
        """`ca` is None without TLS, which saves loading the system's authorities."""
        import httpx

        if ca not in self._transports:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            if ca is not None:
                await asyncio.to_thread(context.load_default_certs)
            if ca:
                context.load_verify_locations(cadata=ca.decode("ascii", "ignore"))
            self._transports.setdefault(ca, httpx.AsyncHTTPTransport(verify=context))
        return self._transports[ca]

    async def close(self) -> None:
        while self._transports:
            await self._transports.popitem()[1].aclose()


async def _slices(body: bytes) -> AsyncIterator[bytes]:
    """The time limit for writing applies to each slice, so a slow link doesn't exceed it."""
    for start in range(0, len(body), _SEND_BYTES):
        yield body[start : start + _SEND_BYTES]


async def _read(response: httpx.Response, limit: int) -> Answer:
    status, pieces, size = response.status_code, list[bytes](), 0
    async for piece in response.aiter_raw():
        pieces.append(piece)
        if (size := size + len(piece)) > max(limit, _ANSWER_BYTES):
            raise RequestFailed("its response is too long", status)
    body = b"".join(pieces)
    if not response.is_success:
        # The rest of an error can repeat the signature.
        code = re.search(rb"<Code>(\w{1,60})</Code>", body)
        reason = f"{status} {code[1].decode()}" if code else status
        raise RequestFailed(f"it responded with {reason}", status)
    is_versioned = response.headers.get("x-amz-version-id", "null") != "null"
    return Answer(body, response.headers.get("etag", ""), is_versioned)


def _describe(error: BaseException) -> str:
    """Never uses the text of an error, which can quote the request."""
    import httpx

    if isinstance(error, httpx.TimeoutException | TimeoutError):
        return "it didn't respond in time"
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, ssl.SSLCertVerificationError):
            return f"its certificate isn't trusted ({cause.verify_message})"
        if isinstance(cause, OSError) and cause.errno and not isinstance(cause, ssl.SSLError):
            return os.strerror(cause.errno) if cause.errno > 0 else "its host name is unknown"
        if isinstance(cause, BaseExceptionGroup):
            cause = cause.exceptions[0]
        else:
            cause = cause.__cause__ or cause.__context__
    return "the connection failed"
