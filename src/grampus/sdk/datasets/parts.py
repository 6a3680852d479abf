"""Sends and fetches the parts in which the versions of a dataset are stored."""

from __future__ import annotations

import io
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import IO, Any, TypeVar, cast

import msgspec
from msgspec import Struct

from grampus.clock import SystemClock
from grampus.datasets.blobs import DAMAGED, MISSING, Damaged, Fetch
from grampus.domain.datasets.formats import FIRST_FORMAT, NEWEST_FORMAT
from grampus.domain.datasets.versions import MAX_RANGE_BYTES
from grampus.errors import GrampusError, NotFound
from grampus.http_client.attempt_client import AttemptClient, is_outage
from grampus.http_client.problems import BodyTimedOut
from grampus.http_client.transfers import MAX_GAP_MS, upload
from grampus.http_client.transport import Transport
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.http.naming import segment

T = TypeVar("T")

#: Seconds that a server may need to get a part from another server or from the bucket.
WORK_S = 120
#: Seconds to wait before each repetition. Together they outlast a minute without a network.
_PAUSES_S = (0.2, 1, 2, 4, *[8] * 7)


class _Missing(Struct):
    missing: list[str]
    format: int = FIRST_FORMAT


def dataset_path(name: str) -> str:
    return f"/datasets/{segment(name)}"


class Parts:
    """The parts of one dataset. `run` is the trial whose private versions they belong to."""

    def __init__(self, transport: Transport, name: str, run: str | None = None) -> None:
        self._transport, self._path, self._run = transport, dataset_path(name), run
        #: The format for a new version, once `missing` has asked the server.
        self.format = FIRST_FORMAT
        #: How many parts can travel at once. Threads can't share an attempt's client.
        self.lanes = 1 if isinstance(transport, AttemptClient) else 4

    def fetch(self, hash: str) -> IO[bytes]:
        """Opens a part as a file that downloads only what is read."""

        def read(offset: int, length: int) -> bytes:
            query = {"offset": offset, "length": length, "run": self._run}
            try:
                return self._request("GET", hash, query=query)
            except NotFound:
                raise Damaged(hash, MISSING) from None

        return cast("IO[bytes]", _RemoteFile(read))

    def prefetch(self, hashes: list[str]) -> Fetch:
        """Returns a `fetch` that has got these small parts with one request, where possible."""
        if len(hashes) < 2:
            return self.fetch
        path, query = f"{API}{self._path}/parts", {"hashes": ",".join(hashes), "run": self._run}
        response = self.patiently(
            lambda: self._transport.request("GET", path, query=query, work=WORK_S)
        )
        found = msgspec.msgpack.decode(response.content, type=dict[str, bytes])
        return lambda hash: io.BytesIO(found[hash]) if hash in found else self.fetch(hash)

    def with_repairs(self, read: Callable[[], T]) -> T:
        """Repeats `read` once for each part that it finds damaged. In between, the server checks
        its copy of that part, and replaces it if it can."""
        reported = set[str]()
        while True:
            try:
                return read()
            except Damaged as error:
                if error.problem != DAMAGED or error.blob in reported:
                    raise
                reported.add(error.blob)
                query, headers = {"length": 1, "run": self._run}, {"Cache-Control": "no-cache"}
                with suppress(NotFound):
                    self._request("GET", error.blob, query=query, headers=headers)

    def store(self, hash: str, data: bytes, for_bucket: bool = False) -> None:
        """Uploads a part, unless an interrupted `put` has done so."""
        if self.missing([hash]):
            self.send(hash, data, for_bucket)

    def send(self, hash: str, data: bytes, for_bucket: bool = False) -> None:
        path = f"{API}{self._path}/parts/{hash}"
        query = {"for_bucket": "true"} if for_bucket else None
        self.patiently(lambda: upload(self._transport, path, data, query=query, work=WORK_S))

    def send_many(self, contents: list[bytes], for_bucket: bool) -> None:
        """Only servers that know partitions take this."""
        path, body = f"{API}{self._path}/parts", msgspec.msgpack.encode(contents)
        query = {"for_bucket": "true"} if for_bucket else None
        post = partial(self._transport.request, "POST", path, query=query, is_write=False)
        self.patiently(lambda: post(content=body, work=WORK_S))

    def missing(self, hashes: Iterable[str]) -> list[str]:
        api, path = Documents(self._transport), f"{self._path}/missing-parts"
        body = {"hashes": sorted(hashes)}
        answer = self.patiently(lambda: api.post(path, _Missing, body, work=WORK_S))
        self.format = min(answer.format, NEWEST_FORMAT)
        return answer.missing

    def patiently(self, send: Callable[[], T]) -> T:
        """Repeats a request through a short outage, so that a long transfer survives it."""
        give_up_at = SystemClock().ticks() + MAX_GAP_MS + 1000 * WORK_S
        for pause in () if isinstance(self._transport, AttemptClient) else _PAUSES_S:
            try:
                return send()
            except GrampusError as error:
                may_pass = is_outage(error) or isinstance(error, BodyTimedOut)
                if not may_pass or SystemClock().ticks() > give_up_at:
                    raise
            time.sleep(pause)
        return send()

    def _request(self, method: str, hash: str, **options: Any) -> bytes:
        path = f"{API}{self._path}/parts/{hash}"
        return self.patiently(
            lambda: self._transport.request(method, path, work=WORK_S, **options).content
        )


class _RemoteFile(io.RawIOBase):
    """Reads further ahead the longer it is read in order, but never more than it has delivered."""

    def __init__(self, read: Callable[[int, int], bytes]) -> None:
        self._read = read
        self._position, self._start, self._buffer = 0, 0, b""
        #: How many bytes were downloaded since the last jump.
        self._in_order = 0

    def seek(self, offset: int, whence: int = 0, /) -> int:
        self._position = offset
        return offset

    def read(self, size: int = -1, /) -> bytes:
        assert 0 <= size <= MAX_RANGE_BYTES
        at, end = self._position, self._start + len(self._buffer)
        if at < self._start or at + size > end:
            if not self._start <= at <= end:
                self._in_order = 0
            length = min(max(size, self._in_order), MAX_RANGE_BYTES)
            self._start, self._buffer = at, self._read(at, length)
            self._in_order += len(self._buffer)
        data = self._buffer[at - self._start : at - self._start + size]
        self._position += len(data)
        return data
