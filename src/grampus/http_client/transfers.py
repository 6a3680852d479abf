"""Uploads and downloads that continue where a gap in the connection has stopped them.

`api/requests/resumed_bodies.py` describes the protocol.
"""

from __future__ import annotations

import io
import secrets
import time
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

from grampus.clock import SystemClock
from grampus.errors import GrampusError, InvalidInput, ServerUnreachable
from grampus.http_client.attempt_client import AttemptClient
from grampus.http_client.connections import ExchangeFailed
from grampus.http_client.file_body import FileBody
from grampus.http_client.problems import BodyTimedOut, UploadBehind
from grampus.http_client.transport import LARGE_UPLOAD_BYTES, UPLOAD_TIMEOUT_S, Transport

#: How long a transfer keeps trying without any progress, and the pause between tries.
MAX_GAP_MS, PAUSE_S = 120_000, 1.0
_BINARY = {"Content-Type": "application/octet-stream"}


class _Gap:
    def __init__(self) -> None:
        self._furthest, self._ends_at = -1, 0

    def wait(self, done: int, error: GrampusError) -> None:
        """Raises the error if `done` has stood still for too long."""
        now = SystemClock().ticks()
        if done > self._furthest:
            self._furthest, self._ends_at = done, now + MAX_GAP_MS
        if now >= self._ends_at:
            raise error
        time.sleep(PAUSE_S)


class _Body(FileBody):
    def __init__(self, data: bytes, offset: int, on_sent: Callable[[int], object]) -> None:
        super().__init__(io.BytesIO(data), offset)
        self._on_sent = on_sent

    def __iter__(self) -> Iterator[bytes]:
        sent = self._start
        for piece in super().__iter__():
            yield piece
            self._on_sent(sent := sent + len(piece))


def upload(
    transport: Transport,
    path: str,
    data: bytes,
    on_sent: Callable[[int], object] = int,
    query: Mapping[str, Any] | None = None,
    work: int = 0,
) -> None:
    """`on_sent` receives the progress of a large upload. Raises GrampusError."""
    put = partial(transport.request, "PUT", path, query=query, is_write=False)
    if len(data) <= LARGE_UPLOAD_BYTES or isinstance(transport, AttemptClient):
        put(content=data, headers=_BINARY, work=work)
        return
    id, gap, server = secrets.token_hex(16), _Gap(), transport.address
    offset = arrived = 0
    while True:
        # Claiming to have sent everything asks the server how much it has.
        is_question = offset == len(data)
        headers = _BINARY | {"Grampus-Upload": f"{id}; offset={offset}"}
        try:
            if is_question:
                transport.prefer(server)
                put(content=b"", headers=headers)
            else:
                body, server = _Body(data, offset, on_sent), transport.address
                put(content=body, headers=headers, idempotent=False, work=work)
            return
        except UploadBehind as behind:
            offset = arrived = behind.offset
        except InvalidInput:
            if not offset:
                raise
            offset = 0
        except (ServerUnreachable, BodyTimedOut) as error:
            gap.wait(arrived, error)
            offset = len(data)


def download(transport: Transport, path: str) -> bytes | bytearray:
    """Raises GrampusError."""
    if isinstance(transport, AttemptClient):
        return transport.request("GET", path).content
    data, gap = bytearray(), _Gap()
    while True:
        headers = {"Grampus-Offset": str(len(data))}
        try:
            with transport.stream(path, headers=headers, read_timeout=UPLOAD_TIMEOUT_S) as response:
                del data[int(response.headers.get("Grampus-Offset", 0)) :]
                for piece in response.iter_bytes():
                    data += piece
            return data
        except (ServerUnreachable, ExchangeFailed) as error:
            gap.wait(len(data), ServerUnreachable(f"the download was interrupted: {error}"))
