"""A server's blob store. It chooses between the bucket and the servers' disks for each blob."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import BinaryIO, Protocol, TypeVar

from grampus.domain.cluster.bucket import BucketUnavailable
from grampus.domain.cluster.copying import NoRoomForCopy
from grampus.domain.model import PART_BYTES
from grampus.domain.values.trailer import Trailer, read_trailer
from grampus.errors import NotFound
from grampus.ledger.bucket.queries import find_objects, read_setting
from grampus.scheduler.workers.blob_handler import BlobPeers, Relay, no_relay
from grampus.server.bucket.relayed import relayed_file, relayed_pieces
from grampus.server.bucket.transfers import SMALL_BYTES, Transfers
from grampus.storage.blob_checks import checked_pieces
from grampus.storage.blob_threads import on_blob_thread
from grampus.storage.blob_uploads import PIECE, BlobFiles

T = TypeVar("T")

#: Blobs up to this size are checked before each download. For larger ones, a client might not wait
#: that long, so they are checked on the way.
RECHECK_BYTES = PART_BYTES
#: How many small blobs of one request go to the bucket at once.
PARALLEL_UPLOADS = 8


class ServerDisks(BlobPeers, Protocol):
    """The embedded store: `BlobReplicator` in a cluster, and `SingleDisk` for `grampus up`."""

    async def fetch(self, hash: str) -> bool:
        """Returns False if the blob isn't on this disk, and no connected server can send it."""
        ...

    async def put_many(self, contents: Mapping[str, bytes]) -> None: ...

    async def sizes(self, hashes: Sequence[str]) -> dict[str, int]: ...

    async def least_spare_bytes(self) -> tuple[str, int]: ...


class SingleDisk(BlobFiles):
    async def fetch(self, hash: str) -> bool:
        return await self.has(hash)

    async def require(self, hash: str) -> None:
        if not await self.has(hash):
            raise NotFound(f"there is no blob {hash}: it is missing, or was damaged")

    async def replicate(self, hash: str) -> None:
        """There is no other server."""


class TieredBlobs:
    """Implements `BlobStore`, `BlobPeers` and `BucketBlobs`. It also raises BucketUnavailable."""

    def __init__(self, disks: ServerDisks, transfers: Transfers) -> None:
        self._disks, self._transfers = disks, transfers
        self._local, self._files = transfers.local, BlobFiles(transfers.local)
        #: Set by the owner in a cluster.
        self.relay: Relay = no_relay

    async def replicate(self, hash: str, *, for_bucket: bool = False) -> None:
        """Makes a local blob durable."""
        transfers = self._transfers
        for_bucket = for_bucket or self._local.size(hash) > SMALL_BYTES
        setting = await transfers.setting() if for_bucket else None
        if setting is None or not setting.active:
            await self._disks.replicate(hash)
        elif await transfers.renew(setting, hash) < 0:
            await transfers.upload(setting, hash)

    async def has_bucket(self) -> bool:
        """The answer may be slightly out of date."""
        return await self._transfers.query(read_setting) is not None

    async def size_in_bucket(self, hash: str) -> int:
        """Returns the size of a blob if a command may rely on its object, otherwise -1."""
        transfers = self._transfers
        setting = await transfers.setting() if await transfers.find(hash) else None
        if setting is None or not setting.active:
            return -1
        return await transfers.renew(setting, hash)

    async def outside_bucket(self, hashes: list[str]) -> list[str]:
        """Returns those of the blobs that every server should have."""
        stored = await self._transfers.query(find_objects, hashes) if hashes else {}
        return [hash for hash in hashes if hash not in stored]

    async def require(self, hash: str) -> None:
        if not await self.load(hash):
            await self._disks.require(hash)

    async def load(self, hash: str) -> bool:
        """Returns True if the blob is on this disk, after downloading its object if necessary."""
        if await self._files.has(hash):
            return True
        stored = await self._transfers.find(hash)
        if stored is None or (setting := await self._transfers.query(read_setting)) is None:
            return False
        try:
            return await self._transfers.download(setting, stored)
        except BucketUnavailable:
            if await self._disks.fetch(hash):
                return True
            raise

    async def has(self, hash: str) -> bool:
        """Also makes the blob durable, because its upload may have failed halfway."""
        if await self.size_in_bucket(hash) >= 0:
            return True
        if not (await self.load(hash) or await self._disks.fetch(hash)):
            return False
        await self.replicate(hash)
        return True

    async def sizes(self, hashes: Sequence[str]) -> dict[str, int]:
        stored = await self._transfers.query(find_objects, hashes)
        sizes = await self._disks.sizes([hash for hash in hashes if hash not in stored])
        for hash, each in stored.items():
            sizes[hash] = each.size if await self.has(hash) else -1
        return sizes

    async def put(
        self, hash: str, pieces: AsyncIterator[bytes], *, for_bucket: bool = False
    ) -> None:
        await self._files.put(hash, pieces)
        await self.replicate(hash, for_bucket=for_bucket)

    async def add(self, pieces: AsyncIterator[bytes]) -> tuple[str, int]:
        hash, size = await self._files.add(pieces)
        await self.replicate(hash)
        return hash, size

    async def put_many(self, contents: Mapping[str, bytes], *, for_bucket: bool = False) -> None:
        setting = await self._transfers.setting() if for_bucket else None
        if setting is None or not setting.active:
            await self._disks.put_many(contents)
            return
        await self._files.put_many(contents)
        hashes = list(contents)
        for at in range(0, len(hashes), PARALLEL_UPLOADS):
            some = hashes[at : at + PARALLEL_UPLOADS]
            await asyncio.gather(*(self.replicate(hash, for_bucket=True) for hash in some))

    async def least_spare_bytes(self) -> tuple[str, int]:
        return await self._disks.least_spare_bytes()

    async def read_local(self, sizes: Mapping[str, int]) -> dict[str, bytes]:
        return await self._files.read_local(sizes)

    def distrust(self, hash: str) -> None:
        self._local.distrust(hash)

    async def open_file(self, hash: str) -> BinaryIO:
        try:
            return await self._read(hash, lambda: self._files.open_file(hash))
        except NoRoomForCopy as error:
            return await relayed_file(self.relay, hash, error)

    async def _read(self, hash: str, read: Callable[[], Awaitable[T]]) -> T:
        await self.require(hash)
        try:
            return await read()
        except NotFound:  # It has found the copy damaged.
            await self.require(hash)
            return await read()

    async def read_trailer(self, hash: str, *, with_outline: bool = False) -> Trailer:
        if self._local.size(hash) < 0:
            found = await self._transfers.read_trailer(hash, with_outline=with_outline)
            if found is not None:
                return found
        try:
            return await self._read(
                hash, lambda: self._files.read_trailer(hash, with_outline=with_outline)
            )
        except NoRoomForCopy as error:
            with await relayed_file(self.relay, hash, error) as file:
                return await on_blob_thread(read_trailer, file, with_outline=with_outline)

    async def open(self, hash: str) -> AsyncIterator[bytes]:
        """Relies on no earlier check, because most clients can't tell wrong bytes from right ones.
        If a large copy is damaged, it raises ServerUnreachable in place of the last piece."""
        is_large = self._local.size(hash) > RECHECK_BYTES
        if not is_large:
            self.distrust(hash)
        try:
            file = await self._read(hash, lambda: on_blob_thread(self._local.open_unchecked, hash))
        except NoRoomForCopy as error:
            async for piece in relayed_pieces(self.relay, hash, error):
                yield piece
            return
        with file:  # An open file survives its eviction.
            pieces = (
                checked_pieces(hash, file, PIECE, self.distrust)
                if is_large
                else iter(lambda: file.read(PIECE), b"")
            )
            while piece := await on_blob_thread(lambda: next(pieces, b"")):
                yield piece
