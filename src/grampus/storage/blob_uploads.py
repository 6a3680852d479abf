"""Gives the HTTP API access to the blob store. Files are read and written on threads.

Uploads may arrive slowly. Their bytes are written to a temporary file, which becomes the blob when
they are complete. An aborted upload leaves no file behind.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import BinaryIO

from grampus.domain.values.trailer import FOOTER_BYTES, Trailer, read_trailer
from grampus.errors import NotFound
from grampus.storage.blob_checks import END_BYTES
from grampus.storage.blob_store import LocalBlobStore, NewBlob
from grampus.storage.blob_threads import on_blob_thread

#: Bytes that are written or read at a time.
PIECE = 1024 * 1024


class BlobFiles:
    """Implements `BlobStore` of `api.backend`."""

    def __init__(self, blobs: LocalBlobStore) -> None:
        self._blobs = blobs

    async def has(self, hash: str) -> bool:
        return await on_blob_thread(self._blobs.renew, hash) >= 0

    async def sizes(self, hashes: Sequence[str]) -> dict[str, int]:
        return await on_blob_thread(lambda: {hash: self._blobs.renew(hash) for hash in hashes})

    async def put_many(self, contents: Mapping[str, bytes], *, for_bucket: bool = False) -> None:
        await on_blob_thread(self._blobs.put_many, contents.values())

    async def least_spare_bytes(self) -> tuple[str, int]:
        return "", await on_blob_thread(self._blobs.spare_bytes)

    async def put(
        self, hash: str, pieces: AsyncIterator[bytes], *, for_bucket: bool = False
    ) -> None:
        await self._store(hash, pieces)

    async def add(self, pieces: AsyncIterator[bytes]) -> tuple[str, int]:
        return await self._store(None, pieces)

    async def _store(self, hash: str | None, pieces: AsyncIterator[bytes]) -> tuple[str, int]:
        """Stores a blob, and returns its hash and size. Without `hash`, any bytes are accepted."""
        size, buffer = 0, bytearray()
        upload: NewBlob | None = None

        def write(new: NewBlob) -> None:
            self._blobs.require_room(len(buffer))
            new.write(bytes(buffer))

        def finish() -> str:
            with upload or self._blobs.begin() as new:
                write(new)
                return self._blobs.complete(new, hash)

        with ExitStack() as stack:
            async for piece in pieces:
                buffer += piece
                size += len(piece)
                if len(buffer) >= PIECE:
                    upload = upload or stack.enter_context(self._blobs.begin())
                    await on_blob_thread(write, upload)
                    buffer.clear()
            return await on_blob_thread(finish), size

    async def read_local(self, sizes: Mapping[str, int]) -> dict[str, bytes]:
        def read_all() -> dict[str, bytes]:
            found = {}
            for hash, size in sizes.items():
                with suppress(NotFound):
                    found[hash] = self._blobs.read_whole(hash, size)
            return found

        return await on_blob_thread(read_all)

    def distrust(self, hash: str) -> None:
        self._blobs.distrust(hash)

    async def open_file(self, hash: str) -> BinaryIO:
        await on_blob_thread(self._blobs.verify, hash)
        return await on_blob_thread(self._blobs.open_unchecked, hash)

    async def read_trailer(self, hash: str, *, with_outline: bool = False) -> Trailer:
        def read() -> Trailer:
            with self._blobs.open_unchecked(hash) as file:
                return read_trailer(file, with_outline=with_outline)

        def read_checked() -> Trailer:
            self._blobs.verify_end(hash)
            trailer = read()
            if self._blobs.size(hash) - trailer.start + FOOTER_BYTES <= END_BYTES:
                return trailer
            self._blobs.verify(hash)
            return read()

        return await on_blob_thread(read_checked)

    async def open(self, hash: str) -> AsyncIterator[bytes]:
        pieces = self._blobs.pieces(hash)
        while piece := await on_blob_thread(lambda: next(pieces, b"")):
            yield piece
