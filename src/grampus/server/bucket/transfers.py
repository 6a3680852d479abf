"""Copies blobs between this server's disk and the bucket, and records their objects in the ledger.

A transfer outlasts the request that started it, and later requests for the blob join it.
"""

from __future__ import annotations

import asyncio
import contextvars
import hashlib
import logging
import os
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

from grampus.clock import Clock
from grampus.domain.cluster.bucket import SMALL_BYTES as SMALL_BYTES
from grampus.domain.cluster.bucket import BucketUnavailable
from grampus.domain.values.tail import Tail, read_tail
from grampus.domain.values.trailer import Trailer
from grampus.errors import InvalidInput, NoQuorum, Overloaded, Refused
from grampus.ledger.bucket.commands import RecordObject, ReleaseObject
from grampus.ledger.bucket.queries import Setting, StoredObject, find_objects, read_setting
from grampus.ledger.commands import Command, Refusal
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.storage.blob_store import DiskFull, LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread
from grampus.storage.bucket import PARALLEL_PARTS, PART_BYTES, Bucket, create_folder, unavailable
from grampus.storage.bucket_access import read_options
from grampus.storage.read_ahead import read_ahead

log = logging.getLogger("grampus.bucket")

#: Number of transfers that run in each direction, and that may run or wait.
MAX_RUNNING, MAX_TRANSFERS = 4, 2_000
#: The use of an object is recorded at most this often, in ms.
RENEW_MS = 3_600_000
#: The sender of partial downloads. No worker can have this name.
_SENDER = "/bucket"


class _Direction:
    """The uploads, the downloads or the verifications, at most one for each blob."""

    def __init__(self) -> None:
        self.tasks: dict[str, asyncio.Task[bool | Exception]] = {}
        self.group: asyncio.TaskGroup | None = None
        #: Why the bucket failed the latest transfer, or "".
        self.failure = ""
        self._slots = asyncio.Semaphore(MAX_RUNNING)

    async def join(self, hash: str, work: Callable[[], Awaitable[bool]]) -> bool:
        if (task := self.tasks.get(hash)) is None:
            if self.group is None:
                raise NoQuorum("this server is starting or stopping")
            if len(self.tasks) >= MAX_TRANSFERS:
                raise Overloaded("too many transfers are waiting for the bucket")
            # In an empty context, its commands aren't attributed to the caller of a request.
            task = self.group.create_task(self._run(hash, work), context=contextvars.Context())
            task.add_done_callback(lambda _: self.tasks.pop(hash))
            self.tasks[hash] = task
        await asyncio.wait([task])
        if task.cancelled():
            raise NoQuorum("this server is stopping")
        if isinstance(result := task.result(), Exception):
            raise result
        return result

    async def _run(self, hash: str, work: Callable[[], Awaitable[bool]]) -> bool | Exception:
        """Returns an error instead of raising it, which would end the other transfers."""
        try:
            async with self._slots:
                result = await work()
            self.failure = ""
            return result
        except Exception as error:
            if isinstance(error, BucketUnavailable):
                self.failure = str(error)
            return error


class Transfers:
    def __init__(
        self,
        local: LocalBlobStore,
        reads: RunReaders,
        proposer: Proposer,
        clock: Clock,
        history: str,
        credentials: Path,
    ) -> None:
        self.local, self.clock, self.history = local, clock, history
        self.query = reads.query_with_retries
        #: This cluster stores and deletes blobs only below this prefix.
        self.prefix = f"{history}/blobs/"
        self._proposer, self._credentials = proposer, credentials
        self._bucket: Bucket | None = None
        self._uploads, self._downloads, self._checks = _Direction(), _Direction(), _Direction()

    async def setting(self) -> Setting | None:
        """Returns the current setting. A server that is behind may return None instead, which is
        safe: it then treats blobs as if there were no bucket."""
        if await self.query(read_setting) is None:
            return None
        await self._proposer.read_barrier()
        return await self.query(read_setting)

    async def find(self, hash: str) -> StoredObject | None:
        return (await self.query(find_objects, [hash])).get(hash)

    async def connect(self, url: str, *, create: bool = False) -> Bucket:
        """Reads the credentials each time, so that they can be replaced without a restart.

        Only an admin's request may `create` a folder: otherwise, a missing one is an outage."""
        try:
            options = await on_blob_thread(read_options, url, self._credentials)
            if create:
                await on_blob_thread(create_folder, url, options)
            bucket = self._bucket
            if bucket is None or (bucket.url, bucket.options) != (url, options):
                bucket = self._bucket = await on_blob_thread(Bucket, url, options)
        except Refused as error:
            raise unavailable(url, str(error)) from None
        return bucket

    async def commit(self, command: Command) -> None:
        """Raises NoQuorum if the ledger refuses, because callers then try again."""
        (answer,) = await self._proposer.propose(command)
        if isinstance(answer, Refusal):
            raise NoQuorum(f"{answer.reason}: try again")

    async def try_commit(self, command: Command) -> bool:
        """Returns False if the ledger refuses."""
        (answer,) = await self._proposer.propose(command)
        return not isinstance(answer, Refusal)

    async def exists(self, setting: Setting, stored: StoredObject) -> bool:
        return await (await self.connect(setting.url)).size(stored.name) == stored.size

    async def holds(self, setting: Setting, stored: StoredObject) -> bool:
        """Returns True if the object can take the place of another copy of its blob. If a worker
        has uploaded it, this first reads it once to verify its hash."""
        if not await self.exists(setting, stored):
            return False
        if stored.verified:
            return True
        return await self._checks.join(stored.name, lambda: self._verify(setting, stored))

    async def _verify(self, setting: Setting, stored: StoredObject) -> bool:
        bucket, digest = await self.connect(setting.url), hashlib.sha256()
        await _read_parts(bucket, stored, 0, lambda _, data: on_blob_thread(digest.update, data))
        if digest.hexdigest() != stored.hash:
            await self._release_damaged(setting, stored)
            return False
        now = self.clock.now()
        await self.commit(
            RecordObject(now, setting.generation, stored.hash, stored.name, stored.size)
        )
        return True

    async def _release_damaged(self, setting: Setting, stored: StoredObject) -> None:
        log.error("%s/%s is damaged: it doesn't match its hash", setting.url, stored.name)
        await self.commit(ReleaseObject(self.clock.now(), setting.generation, stored.name))

    def new_name(self, hash: str) -> str:
        return f"{self.prefix}{hash}.{os.urandom(8).hex()}"

    async def renew(self, setting: Setting, hash: str) -> int:
        """Returns the size of a blob in the bucket, where it then stays for a day, or -1."""
        stored = await self.find(hash)
        if stored is None or not await self.holds(setting, stored):
            return -1
        if stored.verified and stored.used < (now := self.clock.now()) - RENEW_MS:
            await self.commit(RecordObject(now, setting.generation, hash, stored.name, stored.size))
        return stored.size

    async def upload(self, setting: Setting, hash: str) -> None:
        """Copies a local blob to a new object, and returns when the ledger has recorded that."""

        async def work() -> bool:
            bucket = await self.connect(setting.url)
            await bucket.require_marker()
            await on_blob_thread(self.local.verify, hash)
            if (size := await on_blob_thread(self.local.renew, hash)) < 0:
                raise NoQuorum("the server's copy was damaged before it reached the bucket")
            name = self.new_name(hash)
            await bucket.put(name, self.local.path(hash))
            await self.commit(RecordObject(self.clock.now(), setting.generation, hash, name, size))
            return True

        await self._uploads.join(hash, work)

    async def download(self, setting: Setting, stored: StoredObject) -> bool:
        """Copies a blob to the disk. Returns False if its object is missing or damaged."""
        return await self._downloads.join(stored.hash, lambda: self._download(setting, stored))

    async def _download(self, setting: Setting, stored: StoredObject) -> bool:
        if not await self.exists(setting, stored):
            log.error("%s/%s is missing, or has the wrong size", setting.url, stored.name)
            return False
        # Twice, because a download also fails like this if its partial file has expired.
        for _ in range(2):
            try:
                await self._copy_parts(await self.connect(setting.url), stored)
                return True
            except DiskFull:
                text = "the server has no room for a copy from the bucket: free some disk space"
                raise BucketUnavailable(text) from None
            except InvalidInput:
                await on_blob_thread(self.local.discard_upload, stored.hash, _SENDER)
        await self._release_damaged(setting, stored)
        return False

    async def _copy_parts(self, bucket: Bucket, stored: StoredObject) -> None:
        hash, size = stored.hash, stored.size

        async def store(offset: int, data: memoryview) -> None:
            is_last = offset + PART_BYTES >= size
            await on_blob_thread(self.local.append, hash, offset, data, is_last, _SENDER, size)

        await _read_parts(bucket, stored, self.local.received(hash, _SENDER), store)

    async def read_trailer(self, hash: str, *, with_outline: bool) -> Trailer | None:
        """Reads only the end of an object. Returns None if that takes the whole blob."""
        stored, setting = await self.find(hash), await self.query(read_setting)
        if stored is None or setting is None or not stored.tail_size:
            return None
        try:
            bucket = await self.connect(setting.url)
            data = await bucket.read(stored.name, stored.size - stored.tail_size, stored.size)
        except BucketUnavailable:
            return None  # The object may be missing, or another server may have a copy.
        tail = Tail(stored.tail_size, stored.tail_hash)
        return await on_blob_thread(
            lambda: read_tail(bytes(data), tail, stored.size, with_outline=with_outline)
        )

    def is_uploading(self, hash: str) -> bool:
        return hash in self._uploads.tasks

    def take_failure(self) -> str:
        """Returns why a transfer has failed since the last call, or ""."""
        failure = self._uploads.failure or self._downloads.failure
        self._uploads.failure = self._downloads.failure = ""
        return failure

    async def run(self) -> None:
        """Owns the transfers until it is cancelled."""
        async with asyncio.TaskGroup() as group:
            self._uploads.group = self._downloads.group = self._checks.group = group
            try:
                await asyncio.Future()
            finally:
                self._uploads.group = self._downloads.group = self._checks.group = None


async def _read_parts(
    bucket: Bucket,
    stored: StoredObject,
    start: int,
    use: Callable[[int, memoryview], Awaitable[None]],
) -> None:
    """Passes the parts of an object to `use` in order, each with its offset."""
    read = partial(bucket.read, stored.name, size=stored.size)
    await read_ahead(range(start, stored.size, PART_BYTES), read, use, PARALLEL_PARTS)
