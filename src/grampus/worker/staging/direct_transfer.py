"""Moves large blobs directly between the worker and the cluster's bucket, with links from the
leader. After a failure, the worker uses the servers for a while."""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from grampus.domain.cluster.bucket import SMALL_BYTES
from grampus.domain.values.tail import Tail, find_tail
from grampus.protocol import BlobPiece, GetBlob, HasBlob
from grampus.protocol.direct import UPLOAD_PART_BYTES, BucketLink, Direct, Upload
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread
from grampus.storage.bucket_http import BUFFER_BYTES, Answer, BucketHttp, RequestFailed
from grampus.storage.read_ahead import read_ahead
from grampus.worker.staging import shared_folder
from grampus.worker.staging.download_file import DownloadFile, discard_download
from grampus.worker.staging.transfer_meter import note_fetched, note_uploaded

log = logging.getLogger("grampus.worker")

READ_PART_BYTES = 8 << 20
#: Number of parts that one transfer moves at a time.
PARALLEL_PARTS = 4
#: Number of parts that a download may be ahead of its hash, which reads them from the page cache.
UNHASHED_PARTS = 16
#: Number of downloads, and of parts of all uploads, at a time. Each moving part has one buffer.
MAX_DOWNLOADS, MAX_SENT_PARTS = 4, 6
#: Delays before a part is tried again with a new link, in seconds. Throttling gets four minutes.
RETRY_DELAYS_S = (0.1, 1.0)
THROTTLED_DELAYS_S = (0.5, 1.0, 2.0, 5.0, *[10.0] * 23)
#: How long the worker uses the servers after a failure, in seconds. It doubles with each one.
MIN_PAUSE_S, MAX_PAUSE_S = 30.0, 900.0
PROGRESS_INTERVAL_S = 1.0
#: Number of uploads that are remembered.
MAX_UPLOADS = 1_000

Ask = Callable[[HasBlob | GetBlob], Awaitable[BlobPiece]]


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
    """Its methods raise GrampusError if the leader fails. Repeating the call then resumes."""

    def __init__(self, blobs: LocalBlobStore, ask: Ask) -> None:
        self._blobs, self._ask, self._http = blobs, ask, BucketHttp()
        #: By hash. The leader accepts a finished one again without reading its object.
        self._uploads: dict[str, _Progress] = {}
        self._uploading: dict[str, asyncio.Event] = {}
        self._any_size: list[str] = []
        self._downloads = asyncio.Semaphore(MAX_DOWNLOADS)
        self._on_progress: list[Callable[[], None]] = []
        self._progress_due = 0.0
        self._sent_parts = asyncio.Semaphore(MAX_SENT_PARTS)
        self._problem, self._has_worked = "", False
        self._pause_s, self._paused_until = 0.0, 0.0
        self._ca = self._ca_hash = b""

    def request(self) -> Direct:
        """Returns what the first request for a blob should carry."""
        is_paused = asyncio.get_running_loop().time() < self._paused_until
        return Direct(self._problem, is_paused, ca_hash=self._ca_hash)

    def refusal(self) -> Direct:
        """Returns what a request should carry after a transfer has failed."""
        return Direct(self._problem, is_paused=True)

    async def fetch(
        self, hash: str, size: int, link: BucketLink, on_progress: Callable[[], None]
    ) -> bool:
        """Returns False if the blob has to come from the servers. While it waits for its turn, the
        progress of others counts as its own. Also raises OSError."""
        self._on_progress.append(on_progress)
        try:
            async with self._downloads:
                if self.request().is_paused or not await self._fetch(hash, size, link):
                    return False
        finally:
            self._on_progress.remove(on_progress)
        on_progress()
        return True

    async def discard(self, hash: str) -> None:
        """Frees the room of an unfinished download."""
        await on_blob_thread(discard_download, self._blobs, hash)

    async def _fetch(self, hash: str, size: int, link: BucketLink) -> bool:
        file = await on_blob_thread(DownloadFile, self._blobs, hash, size)
        try:
            await self._download(hash, size, link, file)
            self._on_success()
            return True
        except RequestFailed as error:
            self._on_failure(f"can't read from the bucket: {error}")
        except (_NoLink, FileNotFoundError):
            pass  # The file is gone if it has expired, or a cancelled try has completed it.
        except OSError:
            await self.discard(hash)
            raise
        await self.discard(hash)
        return False

    async def _download(self, hash: str, size: int, link: BucketLink, file: DownloadFile) -> None:
        connections = asyncio.Semaphore(PARALLEL_PARTS)

        async def renew() -> BucketLink:
            nonlocal link
            link = await self._link(GetBlob(hash, 0, direct=self.request()))
            return link

        async def read(offset: int) -> int:
            end = min(offset + READ_PART_BYTES, size)
            write = partial(file.write, offset, end)

            async def get(link: BucketLink) -> Answer:
                headers = link.headers | {"range": f"bytes={offset}-{end - 1}"}
                return await self._http.send("GET", link.url, headers, ca=link.ca, receive=write)

            async with connections:
                if link.url.startswith("file://"):
                    await shared_folder.read(link.url, offset, end, write)
                else:
                    await self._send(get, link, renew)
            return end

        async def use(offset: int, end: int) -> None:
            await on_blob_thread(file.hash_until, end)
            note_fetched(hash, size, end)
            now = asyncio.get_running_loop().time()
            if now >= self._progress_due:
                self._progress_due = now + PROGRESS_INTERVAL_S
                for on_progress in self._on_progress:
                    on_progress()

        await read_ahead(range(file.start, size, READ_PART_BYTES), read, use, UNHASHED_PARTS)
        await on_blob_thread(file.complete)

    @contextmanager
    def at_any_size(self, hash: str) -> Iterator[None]:
        """Makes `upload` take this blob even if it is small. Many small partitions add up."""
        self._any_size.append(hash)
        try:
            yield
        finally:
            self._any_size.remove(hash)

    async def upload(self, hash: str, is_column: bool = False) -> bool:
        """Returns True if the blob is stored durably, and False if it has to go to the servers."""
        if self._blobs.size(hash) <= SMALL_BYTES and hash not in self._any_size:
            return False
        while other := self._uploading.get(hash):
            await other.wait()
        self._uploading[hash] = asyncio.Event()
        try:
            return await self.is_uploaded(hash) or await self._upload(hash, is_column)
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

    async def _upload(self, hash: str, is_column: bool) -> bool:
        # Most columns are stored already, so one is only hashed again if it has to be sent.
        check = self._blobs.intact_size if is_column else self._blobs.verify
        if (size := await asyncio.to_thread(check, hash)) < 0:
            return False
        if (progress := self._uploads.get(hash)) is None:
            found = await self._ask(HasBlob(hash, direct=replace(self.request(), size=size)))
            if found.size >= 0:
                return True
        if is_column and await asyncio.to_thread(self._blobs.verify, hash) < 0:
            return False
        if progress is None:
            if found.link is None or found.link.upload is None:
                return False
            progress = _Progress(found.link.upload, size, await asyncio.to_thread(self._tail, hash))
            if not progress.upload.id:
                await shared_folder.write(found.link.url, self._blobs.pieces(hash, is_new=True))
                progress.sent = ()
                note_uploaded(hash, size, size)
            if len(self._uploads) >= MAX_UPLOADS:
                del self._uploads[next(iter(self._uploads))]
            self._uploads[hash] = progress
        if progress.sent is None:
            progress.sent = await self._send_parts(hash, progress)
        self._problem = ""
        if not await self.is_uploaded(hash):
            raise RequestFailed("the leader doesn't find the upload there, or can't read it")
        self._on_success()
        return True

    def _tail(self, hash: str) -> Tail | None:
        with suppress(OSError), self._blobs.path(hash).open("rb") as file:
            return find_tail(file)
        return None

    async def _send_parts(self, hash: str, progress: _Progress) -> tuple[str, ...]:
        """Returns all ETags. After an error, the parts on their way finish, and no other begins."""
        numbers = range(1, -(-progress.size // UPLOAD_PART_BYTES) + 1)
        left = [number for number in reversed(numbers) if number not in progress.etags]

        async def send_remaining() -> None:
            try:
                while left:
                    await self._send_part(hash, progress, left.pop())
            finally:
                left.clear()

        senders = [send_remaining() for _ in range(PARALLEL_PARTS)]
        for error in await asyncio.gather(*senders, return_exceptions=True):
            if error is not None:
                raise error
        return tuple(progress.etags[number] for number in numbers)

    async def _send_part(self, hash: str, progress: _Progress, number: int) -> None:
        """It reads the part twice, because the link is signed for its checksum."""

        def pieces() -> Iterator[bytes]:
            end = min(number * UPLOAD_PART_BYTES, progress.size)
            for offset in range((number - 1) * UPLOAD_PART_BYTES, end, BUFFER_BYTES):
                yield self._blobs.read(hash, offset, min(BUFFER_BYTES, end - offset))

        def checksum() -> bytes:
            digest = hashlib.md5(usedforsecurity=False)
            for piece in pieces():
                digest.update(piece)
            return digest.digest()

        async def put(link: BucketLink) -> Answer:
            return await self._http.send("PUT", link.url, link.headers, pieces(), ca=link.ca)

        async def renew() -> BucketLink:
            asked = Direct(self._problem, False, progress.size, progress.upload, number, md5)
            return await self._link(HasBlob(hash, direct=replace(asked, ca_hash=self._ca_hash)))

        async with self._sent_parts:
            md5 = await on_blob_thread(checksum)
            answer = await self._send(put, await renew(), renew)
        progress.etags[number] = answer.etag
        note_uploaded(hash, progress.size, len(progress.etags) * UPLOAD_PART_BYTES)

    async def _link(self, request: HasBlob | GetBlob) -> BucketLink:
        if (link := (await self._ask(request)).link) is None:
            raise _NoLink
        return link

    async def _send(
        self,
        request: Callable[[BucketLink], Awaitable[Answer]],
        link: BucketLink,
        renew: Callable[[], Awaitable[BucketLink]],
    ) -> Answer:
        """Repeats a request that fails, each time with a new link: the last may have expired."""
        delays, throttled = iter(RETRY_DELAYS_S), iter(THROTTLED_DELAYS_S)
        while True:
            try:
                return await request(self._with_ca(link))
            except RequestFailed as error:
                delay = next(throttled if error.is_throttled else delays, None)
                if delay is None or (error.has_no_route and not self._has_worked):
                    raise
            await asyncio.sleep(delay)
            link = await renew()

    def _with_ca(self, link: BucketLink) -> BucketLink:
        if not link.has_same_ca and link.ca != self._ca:
            self._ca, self._ca_hash = link.ca, hashlib.sha256(link.ca).digest()
        return replace(link, ca=self._ca)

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
