"""Moves large blobs directly between the worker and the cluster's bucket, with links from the
leader. After a failure, the worker uses the servers for a while."""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TypeVar

from msgspec.structs import replace

from grampus.domain.cluster.bucket import SMALL_BYTES
from grampus.domain.values.tail import Tail, find_tail
from grampus.errors import InvalidInput
from grampus.protocol import BlobPiece, GetBlob, HasBlob
from grampus.protocol.direct import UPLOAD_PART_BYTES, BucketLink, Direct, Upload
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.bucket_http import Answer, BucketHttp, RequestFailed
from grampus.worker.staging import shared_folder

log = logging.getLogger("grampus.worker")
T = TypeVar("T")

READ_PART_BYTES = 8 << 20
#: Number of parts that one transfer moves at a time.
PARALLEL_PARTS = 4
#: Number of downloads, and of parts of all uploads, that are in memory at a time.
MAX_DOWNLOADS, MAX_SENT_PARTS = 4, 6
#: Delays before a part is tried again with a new link, in seconds. Throttling gets four minutes.
RETRY_DELAYS_S = (0.1, 1.0)
THROTTLED_DELAYS_S = (0.5, 1.0, 2.0, 5.0, *[10.0] * 23)
#: How long the worker uses the servers after a failure, in seconds. It doubles with each one.
MIN_PAUSE_S, MAX_PAUSE_S = 30.0, 900.0
#: Number of uploads that are remembered.
MAX_UPLOADS = 1_000

Ask = Callable[[HasBlob | GetBlob], Awaitable[BlobPiece]]
#: Stores a piece of a blob. It gets the offset, the data and the size of the blob.
StorePiece = Callable[[int, bytes, int], Awaitable[None]]


class _NoLink(Exception):
    """The leader wants the blob to pass through the servers after all."""


@dataclass
class _Progress:
    upload: Upload
    size: int
    tail: Tail | None
    #: What the store answered to each part, by its number.
    etags: dict[int, str] = field(default_factory=dict)
    #: None until all of it is sent. Empty once it is recorded, and in a shared folder.
    sent: tuple[str, ...] | None = None


class DirectTransfer:
    """Its methods raise GrampusError if the leader fails. Repeating an upload then continues it."""

    def __init__(self, blobs: LocalBlobStore, ask: Ask) -> None:
        self._blobs, self._ask, self._http = blobs, ask, BucketHttp()
        #: By hash. The leader accepts a finished one again without reading its object.
        self._uploads: dict[str, _Progress] = {}
        self._uploading: dict[str, asyncio.Event] = {}
        self._downloads = asyncio.Semaphore(MAX_DOWNLOADS)
        self._sent_parts = asyncio.Semaphore(MAX_SENT_PARTS)
        self._problem, self._has_worked = "", False
        self._pause_s, self._paused_until = 0.0, 0.0

    def request(self) -> Direct:
        """Returns what the first request for a blob should carry."""
        return Direct(self._problem, asyncio.get_running_loop().time() < self._paused_until)

    def refusal(self) -> Direct:
        """Returns what a request should carry after a transfer has failed."""
        return Direct(self._problem, is_paused=True)

    async def fetch(self, hash: str, size: int, link: BucketLink, store: StorePiece) -> bool:
        """Returns False if the blob has to come from the servers."""

        async def renew() -> BucketLink:
            nonlocal link
            link = await self._link(GetBlob(hash, 0, direct=self.request()))
            return link

        async def read(offset: int) -> bytes:
            length = min(READ_PART_BYTES, size - offset)
            if link.url.startswith("file://"):
                data = await shared_folder.read(link.url, offset, length)
            else:
                wanted = {"range": f"bytes={offset}-{offset + length - 1}"}
                data = (await self._send("GET", link, renew, wanted, limit=length)).body
            if len(data) != length:
                raise RequestFailed("an object has the wrong size")
            return data

        try:
            async with self._downloads:
                if self.request().is_paused:
                    return False
                offsets = range(0, size, READ_PART_BYTES)
                for first in range(0, len(offsets), PARALLEL_PARTS):
                    some = offsets[first : first + PARALLEL_PARTS]
                    for offset, data in zip(some, await _all(map(read, some)), strict=True):
                        await store(offset, data, size)
            self._on_success()
            return True
        except RequestFailed as error:
            self._on_failure(f"can't read from the bucket: {error}")
        except InvalidInput:
            self._on_failure("can't read from the bucket: an object doesn't match its hash")
        except _NoLink:
            pass
        finally:
            # Bytes from the bucket must not spoil a download from the servers.
            self._blobs.discard_upload(hash)
        return False

    async def upload(self, hash: str) -> bool:
        """Returns True if the blob is stored durably, and False if it has to go to the servers."""
        if self._blobs.size(hash) <= SMALL_BYTES:
            return False
        while other := self._uploading.get(hash):
            await other.wait()
        self._uploading[hash] = asyncio.Event()
        try:
            return await self.is_uploaded(hash) or await self._upload(hash)
        except RequestFailed as error:
            self._on_failure(f"can't write to the bucket: {error}")
        except _NoLink:
            pass
        finally:
            self._uploading.pop(hash).set()
        self._uploads.pop(hash, None)
        return (await self._ask(HasBlob(hash, direct=self.refusal()))).size >= 0

    async def is_uploaded(self, hash: str) -> bool:
        """Returns True if this worker has sent all of the blob, and the leader has recorded it."""
        if (progress := self._uploads.get(hash)) is None or progress.sent is None:
            return False
        asked = Direct(self._problem, False, progress.size, progress.upload)
        asked = replace(asked, etags=progress.sent, tail=progress.tail)
        if (await self._ask(HasBlob(hash, direct=asked))).size < 0:
            self._uploads.pop(hash, None)
            return False
        progress.sent, progress.etags = (), {}
        return True

    async def _upload(self, hash: str) -> bool:
        if (size := await asyncio.to_thread(self._blobs.intact_size, hash)) < 0:
            return False
        if (progress := self._uploads.get(hash)) is None:
            found = await self._ask(HasBlob(hash, direct=replace(self.request(), size=size)))
            if found.link is None or found.link.upload is None:
                return found.size >= 0
            progress = _Progress(found.link.upload, size, await asyncio.to_thread(self._tail, hash))
            if not progress.upload.id:
                await shared_folder.write(found.link.url, self._blobs.pieces(hash))
                progress.sent = ()
            if len(self._uploads) >= MAX_UPLOADS:
                del self._uploads[next(iter(self._uploads))]
            self._uploads[hash] = progress
        if progress.sent is None:
            numbers = range(1, -(-size // UPLOAD_PART_BYTES) + 1)
            left = [number for number in numbers if number not in progress.etags]
            for first in range(0, len(left), PARALLEL_PARTS):
                some = left[first : first + PARALLEL_PARTS]
                await _all(self._send_part(hash, progress, number) for number in some)
            progress.sent = tuple(progress.etags[number] for number in numbers)
        self._problem = ""
        if not await self.is_uploaded(hash):
            raise RequestFailed("the leader doesn't find the upload there, or can't read it")
        self._on_success()
        return True

    def _tail(self, hash: str) -> Tail | None:
        with suppress(OSError), self._blobs.path(hash).open("rb") as file:
            return find_tail(file)
        return None

    async def _send_part(self, hash: str, progress: _Progress, number: int) -> None:
        def read() -> tuple[bytes, bytes]:
            data = self._blobs.read(hash, (number - 1) * UPLOAD_PART_BYTES, UPLOAD_PART_BYTES)
            return data, hashlib.md5(data, usedforsecurity=False).digest()

        async def renew() -> BucketLink:
            asked = Direct(self._problem, False, progress.size, progress.upload, number, md5)
            return await self._link(HasBlob(hash, direct=asked))

        async with self._sent_parts:
            data, md5 = await asyncio.to_thread(read)
            answer = await self._send("PUT", await renew(), renew, {}, data)
        progress.etags[number] = answer.etag

    async def _link(self, request: HasBlob | GetBlob) -> BucketLink:
        if (link := (await self._ask(request)).link) is None:
            raise _NoLink
        return link

    async def _send(
        self,
        method: str,
        link: BucketLink,
        renew: Callable[[], Awaitable[BucketLink]],
        headers: dict[str, str],
        body: bytes = b"",
        limit: int = 0,
    ) -> Answer:
        """Repeats a request that fails, each time with a new link: the last may have expired."""
        delays, throttled = iter(RETRY_DELAYS_S), iter(THROTTLED_DELAYS_S)
        while True:
            try:
                return await self._http.send(
                    method, link.url, link.headers | headers, body, ca=link.ca, limit=limit
                )
            except RequestFailed as error:
                delay = next(throttled if error.is_throttled else delays, None)
                if delay is None or (error.has_no_route and not self._has_worked):
                    raise
            await asyncio.sleep(delay)
            link = await renew()

    def _on_success(self) -> None:
        self._problem, self._has_worked, self._pause_s = "", True, 0.0

    def _on_failure(self, problem: str) -> None:
        self._problem, self._has_worked = problem, False
        if not self.request().is_paused:
            self._pause_s = min(max(2 * self._pause_s, MIN_PAUSE_S), MAX_PAUSE_S)
            self._paused_until = asyncio.get_running_loop().time() + self._pause_s
            log.warning("%s. Data passes through the servers for %.0f s", problem, self._pause_s)

    async def close(self) -> None:
        await self._http.close()


async def _all(work: Iterable[Awaitable[T]]) -> list[T]:
    """Unlike a plain `gather`, it leaves nothing running when it raises."""
    results = list[T]()
    for result in await asyncio.gather(*work, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
        results.append(result)
    return results
