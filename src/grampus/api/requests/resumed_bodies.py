"""Keeps what has arrived of an upload, so that its client can continue after a gap.

The client sends `Grampus-Upload: ID; offset=N`, and the bytes from N on. If N is more than the
server has, the problem `upload-offset` says where to continue. The route checks the whole's hash.
"""

from __future__ import annotations

import asyncio
import os
import re
import tempfile
import weakref
from collections.abc import AsyncIterator
from contextlib import suppress

from fastapi import Request

from grampus.api.problems import HttpProblem
from grampus.api.requests.bodies import read_body

#: Uploads beyond these limits work too, but can't be continued.
MAX_UPLOADS, MAX_KEPT_BYTES = 64, 512 * 1024**2
KEEP_S, _PIECE_BYTES = 600.0, 1024**2
#: The client has to give up first. It would send all the rest before it read a refusal.
MAX_PAUSE_S = 200.0
_HEADER = re.compile(r"([0-9a-f]{32}); offset=([0-9]{1,12})")


class _Received:
    """A request that hasn't noticed the gap yet may still write, but only the same bytes."""

    def __init__(self) -> None:
        with tempfile.TemporaryFile() as file:
            self.fd = os.dup(file.fileno())
        weakref.finalize(self, os.close, self.fd)
        self.size, self.requests = 0, 0


_uploads: dict[str, _Received] = {}


async def read_resumable(request: Request, limit: int, what: str) -> AsyncIterator[bytes]:
    """Yields the whole upload, including what earlier requests have brought."""
    header = _HEADER.fullmatch(request.headers.get("grampus-upload", ""))
    key, offset = (request.url.path + header[1], int(header[2])) if header else ("", 0)
    if key and not offset and key not in _uploads and len(_uploads) < MAX_UPLOADS:
        with suppress(OSError):
            _uploads[key] = _Received()
    received = _uploads.get(key)
    if offset > (size := received.size if received else 0):
        raise HttpProblem("upload-offset", f"only {size} bytes have arrived", more={"first": size})
    if received is None:
        async for piece in read_body(request, limit, what):
            yield piece
        return
    number = received.requests = received.requests + 1
    try:
        for at in range(0, offset, _PIECE_BYTES):
            yield await asyncio.to_thread(os.pread, received.fd, min(_PIECE_BYTES, offset - at), at)
        async for piece in read_body(request, limit - offset, what, MAX_PAUSE_S):
            await _keep(received, offset, piece)
            offset += len(piece)
            yield piece
        _uploads.pop(key, None)
    finally:
        if key in _uploads:
            asyncio.get_running_loop().call_later(KEEP_S, _expire, key, number)


async def _keep(received: _Received, offset: int, piece: bytes) -> None:
    if offset <= received.size and sum(x.size for x in _uploads.values()) < MAX_KEPT_BYTES:
        with suppress(OSError):
            # The thread holds `received`, so a cancelled request can't close the file under it.
            written = await asyncio.to_thread(lambda: os.pwrite(received.fd, piece, offset))
            received.size = max(received.size, offset + written)


def _expire(key: str, last_request: int) -> None:
    if key in _uploads and _uploads[key].requests == last_request:
        del _uploads[key]
