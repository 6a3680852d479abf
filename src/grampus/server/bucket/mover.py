"""The leader's work: it moves blobs into the bucket or back, and deletes unused objects.

`apply` checks each step again, so a deposed leader that carries on does no harm.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import suppress

from grampus.domain.cluster.bucket import BucketUnavailable
from grampus.errors import NotFound, ServerUnreachable
from grampus.ledger.bucket.commands import (
    MAX_NAMES,
    UNUSED_MS,
    ForgetObjects,
    ReleaseObject,
    RetireObjects,
)
from grampus.ledger.bucket.queries import (
    Setting,
    StoredObject,
    list_objects,
    read_setting,
    retired_before,
    unknown_names,
)
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.server.bucket.blobs import ServerDisks, TieredBlobs
from grampus.server.bucket.claims import Claims, claim_key
from grampus.server.bucket.transfers import SMALL_BYTES, Transfers
from grampus.storage.blob_threads import on_blob_thread

#: How long a retired object stays, in ms. Snapshots in the bucket are complete for this long.
TRASH_MS = 14 * 24 * 3_600_000


class Mover:
    def __init__(
        self,
        transfers: Transfers,
        blobs: TieredBlobs,
        disks: ServerDisks,
        leads: Callable[[], bool],
    ) -> None:
        self._transfers, self._blobs, self._disks, self._leads = transfers, blobs, disks, leads
        self._query, self._now = transfers.query, transfers.clock.now
        #: When the bucket was last listed.
        self._listed = 0
        self._claims = Claims(transfers.history)

    async def unmoved(self) -> AsyncIterator[str]:
        """Yields the large, referenced blobs on this disk that have no object."""

        def large(hashes: list[str]) -> list[str]:
            return [hash for hash in hashes if self._transfers.local.size(hash) > SMALL_BYTES]

        after = ""
        while page := await self._query(RunQueries.named_blobs, after, 500):
            for hash in await self._blobs.outside_bucket(await on_blob_thread(large, page)):
                yield hash
            after = page[-1]

    async def move(self, setting: Setting) -> None:
        """Puts each blob where the setting wants it. One that is stuck doesn't hold up the rest."""
        stuck: ServerUnreachable | None = None
        async for page in self._pages():
            for stored in page:
                if setting.active and stored.name.startswith(self._transfers.prefix):
                    continue
                if not await self._is_due(setting):
                    return
                try:
                    await self._move_object(setting, stored)
                except BucketUnavailable:
                    raise
                except ServerUnreachable as error:
                    stuck = error
        if setting.active:
            async for hash in self.unmoved():
                if not await self._is_due(setting):
                    return
                await self._blobs.replicate(hash)
        if stuck is not None:
            raise stuck

    async def _is_due(self, setting: Setting) -> bool:
        current = await self._query(read_setting)
        return self._leads() and current is not None and current.generation == setting.generation

    async def _move_object(self, setting: Setting, stored: StoredObject) -> None:
        """Moves a blob to the servers, or from the prefix of another history to this cluster's."""
        with suppress(NotFound):  # It is lost, which the download has logged.
            await self._blobs.require(stored.hash)
            if setting.active:
                await self._transfers.upload(setting, stored.hash)
                return
            await self._disks.replicate(stored.hash)
        await self._transfers.commit(ReleaseObject(self._now(), setting.generation, stored.name))

    async def clean(self, setting: Setting) -> None:
        """Retires unused objects, and deletes those that were retired long enough ago."""
        transfers, now = self._transfers, self._now()
        async for page in self._pages():
            if old := {each.hash: each.name for each in page if each.used <= now - UNUSED_MS}:
                needed = set(await self._query(RunQueries.referenced_blobs, list(old)))
                await self._retire(setting, [old[hash] for hash in old if hash not in needed])
        if setting.has_objects and self._claims.is_due(now):
            await self._claims.renew(await transfers.connect(setting.url), self._pages(), now)
        claimed: set[bytes] | None = None
        while names := await self._query(retired_before, now - TRASH_MS):
            bucket = await transfers.connect(setting.url)
            await bucket.require_marker()
            if claimed is None:
                claimed = await self._claims.of_others(bucket, now)
            for name in names:
                # A claimed object becomes an unrecorded one, so it is retired again later.
                if name.startswith(transfers.prefix) and claim_key(name) not in claimed:
                    await bucket.delete(name)
            await transfers.commit(ForgetObjects(now, tuple(names)))
        if setting.active and self._listed <= now - UNUSED_MS:
            await self._retire_unrecorded(setting, now - UNUSED_MS)
            self._listed = now

    async def _retire_unrecorded(self, setting: Setting, before: int) -> None:
        """Finds the objects whose server died between the upload and its command."""
        bucket = await self._transfers.connect(setting.url)
        async for page in bucket.pages(self._transfers.prefix, MAX_NAMES):
            old = [each.name for each in page if each.modified < before]
            await self._retire(setting, await self._query(unknown_names, old))

    async def _retire(self, setting: Setting, names: list[str]) -> None:
        for start in range(0, len(names), MAX_NAMES):
            some = tuple(names[start : start + MAX_NAMES])
            await self._transfers.commit(RetireObjects(self._now(), setting.generation, some))

    async def _pages(self) -> AsyncIterator[list[StoredObject]]:
        after = ""
        while page := await self._query(list_objects, after):
            yield page
            after = page[-1].hash
