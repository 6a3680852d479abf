"""Sends a blob to a server as a stream or in pieces. Workers and servers both use it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from grampus.cluster.streams.jobs import STREAM_BYTES
from grampus.errors import ProtocolError
from grampus.protocol import BlobPiece, HasBlob, Message, PutBlob
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread


async def upload_blob(
    blobs: LocalBlobStore,
    hash: str,
    request: Callable[[HasBlob | PutBlob], Awaitable[Message]],
    piece_bytes: int,
    stream: Callable[[str], Awaitable[None]] | None = None,
    on_sent: Callable[[int], None] = lambda position: None,
) -> None:
    """Returns when the server has the blob. After an error, another call continues where this one
    stopped."""

    async def ask(streams: bool) -> BlobPiece:
        found = await request(HasBlob(hash, resumes=True, streams=streams))
        if not isinstance(found, BlobPiece):
            raise ProtocolError(f"HasBlob got the unexpected response {found!r:.100}")
        return found

    found = await ask(streams=stream is not None and blobs.size(hash) > STREAM_BYTES)
    if stream is not None and found.streams:
        await stream(hash)
        found = await ask(streams=False)
    if found.size >= 0:
        return
    size = await on_blob_thread(blobs.size, hash)
    offset, last = max(found.received, 0), False
    while not last:
        data = await on_blob_thread(blobs.read, hash, offset, piece_bytes)
        last = not data or offset + len(data) >= size
        await request(PutBlob(hash, offset, data, last, size))
        offset += len(data)
        on_sent(offset)
