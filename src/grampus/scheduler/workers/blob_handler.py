"""Answers the requests of workers and servers for blobs, over their bulk connections.

A blob that a worker uploads is acknowledged only after a majority of servers or the bucket has it,
because a report will reference it next. A blob that is missing on this server is fetched first.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Protocol

from msgspec.structs import replace

from grampus.cluster.streams.grants import StreamGrants
from grampus.cluster.streams.jobs import STREAM_BYTES
from grampus.domain.cluster.bucket import BucketUnavailable
from grampus.domain.cluster.copying import NoRoomForCopy, StillCopying
from grampus.errors import NotFound, Refused, first_error
from grampus.protocol import (
    BlobContents,
    BlobPiece,
    BlobSizes,
    GetBlob,
    GetBlobs,
    HasBlob,
    HasBlobs,
    OpenStream,
    PutBlob,
    PutBlobs,
    StreamGrant,
)
from grampus.rpc.subject import WORKER
from grampus.scheduler.workers.upload_limits import UploadLimits
from grampus.storage.blob_store import DiskFull, LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread

#: Size of one part of a blob, in bytes.
PIECE_BYTES = 4 * 1024 * 1024
#: How long one request replicates a blob, in seconds. The worker then asks again, and the transfers
#: resume. It is less than a worker waits for an answer.
REPLICATION_TURN_S = 45.0
_DISK_FULL = "the leader's disk is almost full: free some space there"
#: How long a reader waits for this server's own copy, if another server has one, in seconds.
OWN_COPY_S = 3.0

#: Returns the answer of another server that has the blob, or None.
Relay = Callable[[GetBlob], Awaitable[BlobPiece | None]]


async def no_relay(message: GetBlob) -> None:
    return None


class BlobPeers(Protocol):
    """Access to the blobs of the other servers."""

    async def replicate(self, hash: str) -> None:
        """Returns when a majority of servers has the blob. Raises NoQuorum."""
        ...

    async def require(self, hash: str) -> None:
        """Fetches a blob into the local store. Raises NotFound if it is lost, and
        ServerUnreachable while a server that may have it cannot be asked."""
        ...


class BucketBlobs(Protocol):
    """Access to the cluster's bucket, if it has one. The methods raise BucketUnavailable."""

    async def has_bucket(self) -> bool: ...

    async def size_in_bucket(self, hash: str) -> int:
        """Returns -1 unless the blob is stored durably there."""
        ...

    async def load(self, hash: str) -> bool:
        """Downloads a blob into the local store. That continues if the call is cancelled."""
        ...


class BlobHandler:
    def __init__(
        self,
        blobs: LocalBlobStore,
        peers: BlobPeers | None = None,
        bucket: BucketBlobs | None = None,
    ) -> None:
        """`peers` is None if the requests come from servers."""
        self._blobs = blobs
        self._peers = peers
        self._bucket = bucket
        self._uploads = UploadLimits()
        #: Set by the owner in a cluster.
        self.relay: Relay = no_relay
        #: Set by the owner if the cluster has TLS.
        self.streams: StreamGrants | None = None

    async def answer(
        self, message: HasBlob | GetBlob | PutBlob, worker: str = "", now: int = 0
    ) -> BlobPiece:
        """Answers a request. A size of -1 means that the blob does not exist on any server.

        `worker` is the name of the requesting worker, "" for a server. `now` is the time since boot
        in ms. Raises InvalidInput for data at a wrong offset, NoQuorum when too few servers can
        store a blob, Refused when a worker has too many uploads, ServerUnreachable while a server
        that may have the blob cannot be asked."""
        if isinstance(message, GetBlob) and message.was_wrong:
            self._blobs.distrust(message.hash)
        found = await self._find(message, worker, now)
        is_large_read = isinstance(message, GetBlob) and found.size > PIECE_BYTES
        begins_upload = isinstance(message, HasBlob) and found.received == 0 and found.size < 0
        if self._bucket is not None and (is_large_read or begins_upload):
            # With a bucket, only this server may have a copy, and a second one would cost more.
            return replace(found, use_followers=not await self._bucket.has_bucket())
        return found

    async def open_stream(self, message: OpenStream, role: str, name: str) -> StreamGrant:
        """Raises Refused if the disk has no room for the blob."""
        if self.streams is None:
            return StreamGrant()
        is_result = role == WORKER and message.uploads
        forwards = is_result and not (self._bucket and await self._bucket.has_bucket())
        try:
            return await self.streams.answer(message, role, name, forwards=forwards)
        except DiskFull:
            if role != WORKER:
                raise
            raise Refused(_DISK_FULL) from None

    async def _find(self, message: HasBlob | GetBlob | PutBlob, worker: str, now: int) -> BlobPiece:
        if worker and isinstance(message, PutBlob):
            for by, hash in self._uploads.pop_expired(now):
                await on_blob_thread(self._blobs.discard_upload, hash, by)
            self._uploads.on_piece(worker, message.hash, message.last, now)
        answering = partial(self._answer, message, worker)
        try:
            found, peers = await on_blob_thread(answering), self._peers
        except Refused:
            # Results that wait for room must not keep smaller ones out.
            self._uploads.forget(worker, message.hash)
            raise
        if peers is None:
            return found
        if isinstance(message, GetBlob):
            if found.size < 0:
                with suppress(NotFound):
                    if not await self._load_from_bucket(message.hash):
                        if relayed := await self._require_or_relay(peers, message):
                            return relayed
                    return await on_blob_thread(self._answer, message)
        elif found.size >= 0:
            try:
                async with asyncio.timeout(REPLICATION_TURN_S):
                    await peers.replicate(message.hash)
            except TimeoutError:
                raise StillCopying(
                    "it is still being copied to the other servers or the bucket"
                ) from None
        elif isinstance(message, HasBlob) and self._bucket is not None:
            if (size := await self._bucket.size_in_bucket(message.hash)) >= 0:
                return BlobPiece(size)
        return found

    async def _require_or_relay(self, peers: BlobPeers, message: GetBlob) -> BlobPiece | None:
        """Returns None once this server has the blob. If its disk is full, or its copy is slow to
        arrive, returns another server's answer, after which the worker reads from a follower."""
        message = replace(message, direct=None)

        async def require() -> None:
            await peers.require(message.hash)
            relaying.cancel()

        async def relay_later() -> BlobPiece | None:
            await asyncio.sleep(OWN_COPY_S)
            # Later pieces wait, or each of them would interrupt the copy.
            if piece := None if message.offset else await self.relay(message):
                requiring.cancel()
            return piece

        try:
            async with asyncio.TaskGroup() as group:
                requiring, relaying = group.create_task(require()), group.create_task(relay_later())
        except ExceptionGroup as errors:
            error = first_error(errors)
            if isinstance(error, NoRoomForCopy) and (piece := await self.relay(message)):
                return piece
            raise error from None
        return None if relaying.cancelled() else relaying.result()

    async def _load_from_bucket(self, hash: str) -> bool:
        try:
            async with asyncio.timeout(REPLICATION_TURN_S):
                return self._bucket is not None and await self._bucket.load(hash)
        except TimeoutError:
            raise BucketUnavailable("the server is still reading it from the bucket") from None

    async def answer_batch(
        self, message: HasBlobs | GetBlobs | PutBlobs
    ) -> BlobSizes | BlobContents:
        """Answers a request of another server for several blobs."""
        if isinstance(message, HasBlobs):
            size = self._blobs.size if message.only_looks else self._blobs.renew
            return BlobSizes(await on_blob_thread(lambda: [*map(size, message.hashes)]))
        if isinstance(message, GetBlobs):
            return BlobContents(await on_blob_thread(self._read_batch, message.hashes))
        await on_blob_thread(self._blobs.put_many, message.contents)
        return BlobSizes([len(data) for data in message.contents])

    def _read_batch(self, hashes: list[str]) -> list[bytes]:
        """The receiver notices a damaged blob, and asks for it alone, which has it checked."""
        contents, room = list[bytes](), PIECE_BYTES
        for hash in hashes:
            with suppress(NotFound, OSError), self._blobs.open_unchecked(hash) as file:
                if os.fstat(file.fileno()).st_size <= room:
                    contents.append(file.read())
                    room -= len(contents[-1])
        return contents

    def _answer(self, message: HasBlob | GetBlob | PutBlob, worker: str = "") -> BlobPiece:
        match message:
            case HasBlob():
                spare = self._blobs.spare_bytes() if message.wants_spare else -1
                received = self._blobs.received(message.hash, worker) if message.resumes else -1
                size = self._blobs.renew(message.hash)
                # An upload that has begun in pieces continues that way.
                streams = bool(self.streams and message.streams) and size < 0 and received <= 0
                return BlobPiece(size, spare=spare, received=received, streams=streams)
            case GetBlob():
                size = self._blobs.intact_size(message.hash)
                if size < 0:
                    return BlobPiece(-1)
                if size > PIECE_BYTES:  # A cached copy must not be evicted between two pieces.
                    self._blobs.touch(message.hash)
                if self.streams and message.streams and size > STREAM_BYTES and not message.offset:
                    return BlobPiece(size, streams=True)
                return BlobPiece(size, self._blobs.read(message.hash, message.offset, PIECE_BYTES))
            case PutBlob():
                piece = message.hash, message.offset, message.data, message.last
                try:
                    if worker and not message.size:  # Earlier releases book nothing.
                        self._blobs.require_spare(len(message.data))
                    self._blobs.append(*piece, by=worker, size=message.size)
                except DiskFull:
                    if not worker:
                        raise
                    self._blobs.discard_upload(message.hash, worker)
                    raise Refused(_DISK_FULL) from None
                return BlobPiece(self._blobs.size(message.hash))
