"""Constructs and runs everything that a server does with the bucket."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from datetime import UTC, datetime
from pathlib import Path

from msgspec.structs import replace

from grampus.domain.cluster.bucket import BucketUnavailable
from grampus.errors import GrampusError, Refused, ServerUnreachable
from grampus.ledger.bucket.queries import (
    Setting,
    StorageView,
    read_detours,
    read_setting,
    read_storage,
)
from grampus.server.api_backend.snapshots import CopyLedger, Snapshots
from grampus.server.bucket.blobs import ServerDisks, TieredBlobs
from grampus.server.bucket.cache import DiskCache
from grampus.server.bucket.direct import DirectAccess, DirectBlobHandler
from grampus.server.bucket.health import Health
from grampus.server.bucket.mover import Mover
from grampus.server.bucket.transfers import Transfers
from grampus.storage.bucket_access import check_url
from grampus.storage.bucket_providers import endpoint_advice

log = logging.getLogger("grampus.bucket")

#: Bounds of the pause between rounds, in seconds. Within them, it is 100 times as long as the last
#: round, so that scanning a large store stays cheap.
MIN_PAUSE_S, MAX_PAUSE_S = 5.0, 30.0
#: Time between rounds of deleting objects, in seconds.
CLEAN_PAUSE_S = 600.0


class BucketService:
    """Implements `api.backend.Storage`."""

    def __init__(
        self,
        transfers: Transfers,
        disks: ServerDisks,
        snapshot_folder: Path,
        copy_ledger: CopyLedger,
        *,
        server: str,
        cache_limit: int,
        leads: Callable[[], bool],
        clock_doubt: Callable[[], str],
    ) -> None:
        self._transfers, self._server = transfers, server
        self._leads, self._clock_doubt = leads, clock_doubt
        self.blobs = TieredBlobs(disks, transfers)
        self.direct = DirectAccess(transfers)
        self.blob_handler = DirectBlobHandler(transfers, self.blobs, self.direct)
        self.cache = DiskCache(transfers, cache_limit)
        self.health = Health(transfers, server)
        self.snapshots = Snapshots(
            snapshot_folder, copy_ledger, transfers.local, disks.fetch, transfers.connect
        )
        self._mover = Mover(transfers, self.blobs, disks, leads)

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with aclosing(self.direct), asyncio.TaskGroup() as group:
            group.create_task(self._transfers.run())
            await self._wait_for_bucket()
            group.create_task(self._repeat("check the bucket", self.health.check))
            group.create_task(self._repeat("test signed URLs", self.direct.check))
            group.create_task(self._repeat("evict cached blobs", self.cache.evict))
            group.create_task(self._repeat("move blobs", self.move))
            group.create_task(self._repeat("delete unused objects", self.clean, CLEAN_PAUSE_S))

    async def _wait_for_bucket(self) -> None:
        while True:
            if await self._transfers.query(read_setting) is not None:
                return
            await asyncio.sleep(MIN_PAUSE_S)

    async def _repeat(
        self, what: str, step: Callable[[Setting], Awaitable[None]], pause: float = MIN_PAUSE_S
    ) -> None:
        loop, has_failed = asyncio.get_running_loop(), False
        while True:
            begun = loop.time()
            try:
                if (setting := await self._transfers.setting()) is not None:
                    await step(setting)
                has_failed = False
            except (GrampusError, OSError) as error:
                if not has_failed:
                    log.warning("can't %s for now: %s", what, error)
                has_failed = True
            await asyncio.sleep(max(pause, min(100 * (loop.time() - begun), MAX_PAUSE_S)))

    async def move(self, setting: Setting) -> None:
        try:
            if self._leads():
                await self._mover.move(setting)
        except ServerUnreachable as error:
            is_bucket = isinstance(error, BucketUnavailable)  # `health` finds that by itself.
            self.health.stuck = "" if is_bucket else f"some data can't be moved yet: {error}"
            raise
        self.health.stuck = ""

    async def clean(self, setting: Setting) -> None:
        if self._leads() and not self._clock_doubt():
            await self._mover.clean(setting)
            await self.direct.abort_abandoned(setting)

    async def show(self) -> StorageView:
        view = await self._transfers.query(read_storage, self._transfers.prefix)
        if view.url is not None:
            with suppress(BucketUnavailable):  # `health` reports the reason.
                options = (await self._transfers.connect(view.url)).options
                view = replace(view, endpoint=options.endpoint, credentials=options.credentials)
        if view.state != "bucket":
            return view
        with suppress(BucketUnavailable):
            view = await self._with_direct_access(view)
        return replace(view, pending=view.pending + sum([1 async for _ in self._mover.unmoved()]))

    async def _with_direct_access(self, view: StorageView) -> StorageView:
        query, now = self._transfers.query, self._transfers.clock.now()
        if (setting := await query(read_setting)) is None:
            return view
        found = (await self.direct.find(setting)).abilities
        return replace(
            view,
            direct_reads=found.reads,
            direct_writes=found.writes,
            indirect_reason=found.reason or None,
            advice=found.advice or None,
            worker_problems=await query(read_detours, now) if found.reads else {},
        )

    async def prepare(self, url: str) -> str:
        url, advice = check_url(url), ""
        try:
            bucket = await self._transfers.connect(url, create=True)
            advice = endpoint_advice(url, bucket.options)
            await bucket.check(f"{self._transfers.history}/checks")
            await bucket.mark()
        except BucketUnavailable as error:
            raise Refused(
                f"nothing was changed, because on server {self._server} {error}{advice}"
            ) from None
        return url

    async def save_snapshot(self) -> tuple[str, int, int]:
        transfers = self._transfers
        setting = await transfers.setting()
        if setting is None or not setting.active:
            raise Refused("the cluster has no bucket: set one with grampus cluster storage set URL")
        time = datetime.fromtimestamp(transfers.clock.now() / 1000, UTC)
        name = f"{transfers.history}/snapshots/{time:%Y%m%dT%H%M%SZ}-{os.urandom(3).hex()}.tar"
        try:
            bucket = await transfers.connect(setting.url)
            await bucket.require_marker()
            size, pieces, contents = await self.snapshots.create(with_objects=False)
            await bucket.put(name, pieces)
        except BucketUnavailable as error:
            raise Refused(f"no snapshot was written, because {error}") from None
        return f"{setting.url}/{name}", size, len(contents.missing)
