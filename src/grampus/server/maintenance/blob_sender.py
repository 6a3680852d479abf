"""Sends blobs to one other server: small ones in batches, large ones as streams or in pieces."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial

from grampus.cluster.blob_upload import upload_blob
from grampus.consensus.peers.connections import Peers
from grampus.errors import ProtocolError
from grampus.protocol import BlobSizes, HasBlobs, Message, PutBlob, PutBlobs
from grampus.server.maintenance.blob_streams import BlobStreams
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread

#: Size of one part or batch in bytes, and how long a server may take to store it, in seconds.
PIECE_BYTES, PIECE_TIMEOUT_S = 2 * 1024 * 1024, 30.0


class BlobSender:
    """Its methods return when the server has the blobs on its disk. They raise GrampusError and
    TimeoutError."""

    def __init__(
        self, blobs: LocalBlobStore, peers: Peers, to: int, streams: BlobStreams | None = None
    ) -> None:
        self._stream = None if streams is None else partial(streams.push, to)
        self._blobs, self._peers, self._to = blobs, peers, to

    async def send(self, hash: str) -> None:
        """Sends a blob of the local store, unless the server has it."""
        await upload_blob(self._blobs, hash, self._request, PIECE_BYTES, self._stream)

    async def send_missing(self, sizes: Mapping[str, int]) -> None:
        """Sends those of these blobs of the local store that the server lacks."""
        found = zip(
            sizes, await self._request_sizes(HasBlobs(list(sizes)), len(sizes)), strict=True
        )
        for batch in _batches({hash: sizes[hash] for hash, size in found if size < 0}):
            if sizes[batch[0]] > PIECE_BYTES:
                await self.send(batch[0])
            else:
                await self.send_contents(await on_blob_thread(self._read, batch))

    async def send_contents(self, contents: Mapping[str, bytes]) -> None:
        """Sends blobs, by hash, that need not be in the local store yet."""
        for batch in _batches({hash: len(data) for hash, data in contents.items()}):
            if len(contents[batch[0]]) <= PIECE_BYTES:
                await self._request_sizes(PutBlobs([contents[hash] for hash in batch]), len(batch))
                continue
            for hash in batch:
                data = contents[hash]
                for offset in range(0, len(data) or 1, PIECE_BYTES):
                    end = offset + PIECE_BYTES
                    await self._request(PutBlob(hash, offset, data[offset:end], end >= len(data)))

    def _read(self, hashes: list[str]) -> dict[str, bytes]:
        return {hash: self._blobs.read_whole(hash, PIECE_BYTES) for hash in hashes}

    async def _request(self, message: Message) -> Message:
        return await self._peers.request(self._to, message, PIECE_TIMEOUT_S, bulk=True)

    async def _request_sizes(self, message: HasBlobs | PutBlobs, count: int) -> list[int]:
        answer = await self._request(message)
        if not isinstance(answer, BlobSizes) or len(answer.sizes) != count:
            raise ProtocolError(f"{type(message).__name__} was not answered with {count} sizes")
        return answer.sizes


def _batches(sizes: Mapping[str, int]) -> Iterator[list[str]]:
    """Yields the hashes in groups of at most PIECE_BYTES. A larger blob is a group of its own."""
    batch, total = list[str](), 0
    for hash, size in sizes.items():
        if batch and total + size > PIECE_BYTES:
            yield batch
            batch, total = [], 0
        batch.append(hash)
        total += size
    if batch:
        yield batch
