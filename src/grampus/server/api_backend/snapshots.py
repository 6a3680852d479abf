"""Creates backups of the cluster for the API: a copy of the ledger with the blobs that it names."""

from __future__ import annotations

import asyncio
import os
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from grampus.ledger import backup
from grampus.ledger.bucket.queries import Setting, StoredObject, find_objects, read_setting
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.server.api_backend.snapshot_source import SnapshotSource, existing_objects
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.bucket import Bucket
from grampus.storage.sqlite import Database

#: Blob hashes in one query.
PAGE_SIZE = 1000
#: Writes a copy of the ledger to a new file.
CopyLedger = Callable[[Path], object]
#: Fetches a blob from another server. Returns True if it is in the local store then.
FetchBlob = Callable[[str], Awaitable[bool]]


async def _no_other_server(hash: str) -> bool:
    return False


class Snapshots:
    """Backups, made of temporary copies of the ledger in `folder`, one copy at a time."""

    def __init__(
        self,
        folder: Path,
        copy: CopyLedger,
        blobs: LocalBlobStore,
        fetch: FetchBlob = _no_other_server,
        connect: Callable[[str], Awaitable[Bucket]] | None = None,
    ) -> None:
        self._folder = folder
        self._copy = copy
        self._blobs = blobs
        self._fetch = fetch
        self._connect = connect
        self._copying = asyncio.Lock()

    async def snapshot(self) -> tuple[int, AsyncIterator[bytes]]:
        """Returns the size of a new backup in bytes, and its content in pieces."""
        size, pieces, _ = await self.create(with_objects=True)
        return size, pieces

    async def create(
        self, *, with_objects: bool
    ) -> tuple[int, AsyncIterator[bytes], backup.Contents]:
        """Like `snapshot`. It includes the blobs that the bucket has only `with_objects`.

        The copy of the ledger is deleted as soon as it is open, so an aborted download leaves no
        file behind."""
        with self._keeping_blobs():  # Checking them can take longer than a deletion.
            return await self._create(with_objects)

    @contextmanager
    def _keeping_blobs(self) -> Iterator[None]:
        self._blobs.backups += 1
        try:
            yield
        finally:
            self._blobs.backups -= 1

    async def _create(
        self, with_objects: bool
    ) -> tuple[int, AsyncIterator[bytes], backup.Contents]:
        async with self._copying:
            file, named, setting, objects = await asyncio.to_thread(self._open_copy)
        source: backup.BlobSource = self._blobs
        try:
            if setting is not None and objects:
                assert self._connect is not None
                bucket = await self._connect(setting.url)
                objects = await existing_objects(bucket, objects)
                source = SnapshotSource(self._blobs, bucket, objects)
            contents = await self._collect_blobs([hash for hash in named if hash not in objects])
            if with_objects:
                contents.blobs.update({hash: each.size for hash, each in objects.items()})
        except BaseException:
            file.close()
            raise
        size = os.fstat(file.fileno()).st_size
        return (
            backup.packed_size(size, contents),
            self._pieces(file, size, source, contents),
            contents,
        )

    def _open_copy(self) -> tuple[IO[bytes], list[str], Setting | None, dict[str, StoredObject]]:
        """Returns a copy of the ledger, the blobs that it names, its bucket, and their objects."""
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=self._folder) as folder:
            path = Path(folder) / "copy.db"
            self._copy(path)
            db = Database.open(path, readonly=True)
            try:
                queries = RunQueries(db, GraphCache())
                named = list(named_blobs(queries))
                setting, objects = read_setting(queries), find_objects(queries, named)
            finally:
                db.close()
            return path.open("rb"), named, setting, objects

    async def _collect_blobs(self, named: list[str]) -> backup.Contents:
        """Fetches missing blobs from other servers, and lists those that no server has."""
        sizes = await asyncio.to_thread(lambda: [self._blobs.verify(hash) for hash in named])
        held, missing = {}, []
        for hash, size in zip(named, sizes, strict=True):
            if size < 0 and await self._fetch(hash):
                size = await asyncio.to_thread(self._blobs.size, hash)
            if size < 0:
                missing.append(hash)
            else:
                held[hash] = size
        return backup.Contents(held, tuple(missing))

    async def _pieces(
        self, file: IO[bytes], size: int, source: backup.BlobSource, contents: backup.Contents
    ) -> AsyncIterator[bytes]:
        pieces = backup.pack(file, size, source, contents)
        with file, self._keeping_blobs():
            while (piece := await asyncio.to_thread(next, pieces, None)) is not None:
                yield piece


def named_blobs(queries: RunQueries) -> Iterator[str]:
    after = ""
    while page := queries.named_blobs(after, PAGE_SIZE):
        yield from page
        after = page[-1]
