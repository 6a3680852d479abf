"""Transfers blobs between the worker's store and a server's, as streams or in pieces.

If both use the same folder (`grampus up`), every blob is already present and nothing is sent.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import TypeVar
from weakref import WeakValueDictionary

from grampus.cluster.blob_upload import upload_blob
from grampus.cluster.streams.client import Remote, StreamClient
from grampus.domain.cluster.bucket import SMALL_BYTES
from grampus.domain.run import BLOB_LIMIT
from grampus.errors import InvalidInput, NotFound, ProtocolError, ServerUnreachable
from grampus.protocol import BlobPiece, GetBlob, HasBlob, Message, OpenStream, PutBlob
from grampus.protocol.direct import Direct
from grampus.storage.blob_store import DiskFull, LocalBlobStore
from grampus.worker.disk.owner import Disk
from grampus.worker.link.followers import Followers
from grampus.worker.server_selection import Address
from grampus.worker.staging.blob_cleanup import BlobCleanup
from grampus.worker.staging.direct_transfer import DirectTransfer
from grampus.worker.staging.transfer_meter import fetching, note_fetched, note_uploaded

PIECE_BYTES = 4 * 1024 * 1024
#: How many blobs are uploaded at a time. A server limits their number too.
MAX_UPLOADS = 4
#: How many blobs one attempt fetches or uploads at a time.
MAX_TRANSFERS = 4
#: How long a server may take to answer the request for one piece.
RESPONSE_TIMEOUT_S = 60.0
#: Delays between tries. The last one repeats.
RETRY_DELAYS_S = (0.2, 0.5, 1.0, 2.0, 5.0)

#: Sends a request and waits at most this many seconds for the response. Raises GrampusError.
SendRequest = Callable[[Message, float], Awaitable[Message]]
_Blob = TypeVar("_Blob")
_Result = TypeVar("_Result")


class BlobTransfer:
    """Fetches and uploads blobs. Concurrent requests for the same blob share one transfer."""

    def __init__(self, blobs: LocalBlobStore, request: SendRequest) -> None:
        self._blobs = blobs
        self._request = request
        #: By hash, while somebody holds them or waits for them.
        self._fetching = WeakValueDictionary[str, asyncio.Lock]()
        self._uploading = WeakValueDictionary[str, asyncio.Lock]()
        self._upload_slots = asyncio.Semaphore(MAX_UPLOADS)
        self._watchers: list[tuple[str, Callable[[int], None]]] = []
        self.direct = DirectTransfer(blobs, partial(_piece, request))
        self.disk = Disk(blobs)
        #: Set if the store belongs to the worker alone.
        self.cleanup: BlobCleanup | None = None
        #: Set once the worker has a link to the servers.
        self.followers: Followers | None = None
        #: Returns the address at which `request` arrives. It is set together with `followers`.
        self.leader: Callable[[], Address | None] = lambda: None
        #: Returns how often that address has changed.
        self.moves: Callable[[], int] = int
        #: Set if the cluster has TLS.
        self.streams: StreamClient | None = None

    @property
    def blobs(self) -> LocalBlobStore:
        return self._blobs

    def has(self, hash: str, since: float | None = None) -> bool:
        """Returns True if `fetch` would have nothing to do."""
        return self._blobs.is_checked(hash, since)

    def path(self, hash: str) -> str:
        """Returns the path of the blob, and marks it as recently used."""
        self._blobs.touch(hash)
        return str(self._blobs.path(hash))

    async def read(self, request: GetBlob) -> BlobPiece:
        """Answers a server that asks for a blob because no server has it any more."""
        if request.was_wrong:
            self._blobs.distrust(request.hash)
        size = await asyncio.to_thread(self._blobs.renew, request.hash)
        if size < 0:
            return BlobPiece(-1)
        given = request.hash, request.offset, PIECE_BYTES
        return BlobPiece(size, await asyncio.to_thread(self._blobs.read, *given))

    def enable_eviction(self, cleanup: BlobCleanup) -> None:
        self.cleanup = cleanup
        self.disk.stores.append(cleanup.list_idle)
        self.disk.measure_new = cleanup.measure_new

    @contextmanager
    def watching(self, hash: str, on_progress: Callable[[int], None]) -> Iterator[None]:
        """Calls `on_progress` with the size of a blob if it is here, and whenever a piece of it
        arrives, whoever has asked for it."""
        if (size := self._blobs.size(hash)) >= 0:
            on_progress(size)
        self._watchers.append((hash, on_progress))
        try:
            yield
        finally:
            self._watchers.remove((hash, on_progress))

    async def fetch(self, hash: str, since: float | None = None) -> None:
        """Fetches a blob into the worker's store unless it is intact there. `since` is as for
        `LocalBlobStore.verify`. Raises NotFound if the server does not have it."""
        # Waiting for another attempt's transfer of the same blob takes time too.
        with fetching() if self._blobs.size(hash) < 0 else nullcontext():
            await self._fetch_once(hash, since)

    async def _fetch_once(self, hash: str, since: float | None) -> None:
        async with self._fetching.setdefault(hash, asyncio.Lock()):
            if self.has(hash, since):
                return
            if await asyncio.to_thread(self._blobs.verify, hash, since) < 0:
                try:
                    await self._fetch(hash)
                except InvalidInput:  # By now, the server has replaced a damaged copy.
                    await self._fetch(hash)
                except DiskFull as error:
                    if not await self.disk.make_room_after(error):
                        raise
                    await self._fetch(hash)

    async def _fetch(self, hash: str) -> None:
        first = await self._fetch_piece(hash, self._request, self.direct.request(), streams=True)
        fetch_rest = partial(self._fetch_rest, hash, first.size)
        if first.use_followers and self.followers is not None and self._blobs.size(hash) < 0:
            await self.followers.transfer(hash, fetch_rest, reads=True)
        await fetch_rest(*self._to_leader())
        note_fetched(hash, first.size, first.size)

    def _to_leader(self) -> tuple[SendRequest, Address | None]:
        """Returns a way to send requests to the present leader, and its address."""
        leader = self.leader()

        async def request(message: Message, timeout_s: float) -> Message:
            # The next leader's grant would be useless at this address.
            if isinstance(message, OpenStream) and self.leader() != leader:
                raise ServerUnreachable("the leader has changed")
            return await self._request(message, timeout_s)

        return request, leader

    async def _fetch_rest(
        self, hash: str, size: int, request: SendRequest, server: Address | None
    ) -> None:
        may_stream = server is not None
        while self._blobs.size(hash) < 0:
            piece = await self._fetch_piece(hash, request, streams=may_stream)
            if piece.size != size:
                raise ProtocolError(f"the size of the blob {hash} has changed")
            if piece.streams and self.streams is not None and server is not None:
                on_progress = partial(self._on_received, hash, size)
                await self.streams.pull(_remote(server, request), hash, size, on_progress)
            may_stream = False

    async def _fetch_piece(
        self, hash: str, request: SendRequest, direct: Direct | None = None, streams: bool = False
    ) -> BlobPiece:
        """Fetches and stores the next piece. The last one completes the blob, and so does a link to
        the bucket. With `streams`, the server may offer a stream instead."""
        streams = streams and self.streams is not None
        offset = self._blobs.received(hash)
        piece = await _piece(request, GetBlob(hash, offset, direct, streams))
        size = piece.size
        if size < 0:
            raise NotFound(f"the server does not have the blob {hash}")
        if size > BLOB_LIMIT:
            raise ProtocolError(f"the blob {hash} is too large")
        if direct is not None and piece.link is None and size > SMALL_BYTES:
            await self.direct.discard(hash)
        if piece.streams and streams:
            return piece
        if piece.link is None:
            try:
                await self._store(hash, offset, piece.data, size)
            except InvalidInput:
                # The server's disk may have changed the blob since its last check.
                await _piece(request, GetBlob(hash, size, streams=False, was_wrong=True))
                raise
            return piece
        on_progress = partial(self._on_progress, hash, size)
        if await self.direct.fetch(hash, size, piece.link, on_progress):
            return piece
        return await self._fetch_piece(hash, request, self.direct.refusal(), streams)

    async def _store(self, hash: str, offset: int, data: bytes, size: int) -> None:
        if not data and offset < size:
            raise ProtocolError(f"the blob {hash} is shorter than its size")
        last = offset + len(data) >= size
        await asyncio.to_thread(self._blobs.append, hash, offset, data, last, size=size)
        self._on_received(hash, size)

    def _on_received(self, hash: str, size: int) -> None:
        note_fetched(hash, size, self._blobs.received(hash) or max(self._blobs.size(hash), 0))
        self._on_progress(hash, size)

    def _on_progress(self, hash: str, size: int) -> None:
        for watched, on_progress in self._watchers:
            if watched == hash:
                on_progress(size)

    async def upload(self, hash: str, is_column: bool = False) -> None:
        """Uploads a blob. When this returns, the server has stored it durably. Raises GrampusError;
        the call may then be repeated."""
        async with self._upload_slots:
            if not (
                await self.direct.upload(hash, is_column) or await self._upload_to_follower(hash)
            ):
                await self._upload(hash, *self._to_leader())

    async def _upload_to_follower(self, hash: str) -> bool:
        """Returns False if the blob has to go to the leader instead."""
        if self.followers is None or self._blobs.size(hash) <= PIECE_BYTES:
            return False
        found = await _piece(self._request, HasBlob(hash, resumes=True))
        if found.size >= 0:
            return True
        return found.use_followers and await self.followers.transfer(
            hash, partial(self._upload, hash)
        )

    async def _upload(self, hash: str, request: SendRequest, server: Address | None) -> None:
        stream, on_sent = None, partial(note_uploaded, hash, self._blobs.size(hash))
        if self.streams is not None and server is not None:
            stream = partial(self.streams.push, _remote(server, request), on_sent=on_sent)
        async with self._uploading.setdefault(hash, asyncio.Lock()):
            await upload_blob(
                self._blobs, hash, partial(_piece, request), PIECE_BYTES, stream, on_sent
            )

    async def is_stored(self, hash: str) -> bool:
        """Returns True if the servers have a blob as durably as after an upload."""
        if await self.direct.is_uploaded(hash):
            return True
        return (await _piece(self._request, HasBlob(hash))).size >= 0

    async def close(self) -> None:
        if self.streams is not None:
            self.streams.movers.close()
        await self.direct.close()


def _remote(server: Address, request: SendRequest) -> Remote:
    return Remote(server, lambda message: request(message, RESPONSE_TIMEOUT_S))


async def _piece(request: SendRequest, message: HasBlob | GetBlob | PutBlob) -> BlobPiece:
    answer = await request(message, RESPONSE_TIMEOUT_S)
    if not isinstance(answer, BlobPiece):
        raise ProtocolError(f"{type(message).__name__} got the unexpected response {answer!r:.100}")
    return answer


async def transfer_each(
    transfer: Callable[[_Blob], Awaitable[_Result]], blobs: Collection[_Blob]
) -> list[_Result]:
    """Transfers a few blobs at a time. The first error is raised, and cancels the others."""
    if len(blobs) <= 1:
        return [await transfer(blob) for blob in blobs]
    left, results, errors = iter(blobs), list[_Result](), list[Exception]()

    async def transfer_some() -> None:
        try:
            results.extend([await transfer(blob) for blob in left])
        except Exception as error:
            # On Python 3.11, a failed group can leave its caller marked as cancelled, and a later
            # timeout would then raise no TimeoutError.
            errors.append(error)
            for task in tasks:
                task.cancel()

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(transfer_some()) for _ in range(MAX_TRANSFERS)]
    if errors:
        raise errors[0]
    return results


def retry_delays() -> Iterator[float]:
    """Yields how many seconds to wait before each further try."""
    yield from RETRY_DELAYS_S
    while True:
        yield RETRY_DELAYS_S[-1]
