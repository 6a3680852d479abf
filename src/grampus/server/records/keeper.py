"""Adds the gateway's files to the datasets of their services. Every server does that for its own.

The leader also applies the limits to records that get no new ones.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path

from msgspec import msgpack
from msgspec.structs import replace

from grampus.api.backend import BlobStore
from grampus.api.datasets.records import read_whole
from grampus.datasets.records.listing import (
    Listing,
    Segment,
    fit,
    group,
    read_listing,
    with_inputs,
    without_orphans,
)
from grampus.datasets.records.segments import Spooled, join_segments
from grampus.domain.datasets.records import records_of
from grampus.domain.datasets.versions import Content, pack_hashes
from grampus.errors import GrampusError
from grampus.ledger.datasets.commands import DeleteDataset, StoreRecords
from grampus.ledger.datasets.records import list_recorded, read_recording, read_root
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.retention import MAX_CLOCK_DOUBT_MS
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.server.records.model_inputs import Inputs
from grampus.server.records.spool import list_files, read_files, remove_files

log = logging.getLogger("grampus.server")

INTERVAL_S = 5.0
#: How many versions a server tries to add to one dataset in a round.
MAX_TRIES = 10


@dataclass
class RecordKeeper:
    server: str
    folder: Path
    proposer: Proposer
    reads: RunReaders
    blobs: BlobStore
    clock: TrustedClock
    is_leader: Callable[[], bool]
    find_inputs: Callable[[str, Inputs], Awaitable[Inputs]]

    async def run_once(self) -> None:
        spooled = await asyncio.to_thread(list_files, self.folder, self._expiry_time())
        others = await self.reads.query_with_retries(list_recorded) if self.is_leader() else ()
        for service in sorted({*spooled, *others}):
            files = spooled.get(service, [])
            try:
                for _ in range(MAX_TRIES):
                    if done := await self._update(service, files):
                        await asyncio.to_thread(remove_files, self.folder, done)
                    if not (files := sorted(set(files).difference(done))):
                        break
            except (GrampusError, OSError) as error:
                log.warning("the records of %s can't be stored yet: %s", service, error)

    def _expiry_time(self) -> int:
        """Nothing expires while the clock may have jumped."""
        return self.clock.now() if self.clock.is_trusted(MAX_CLOCK_DOUBT_MS) else 0

    async def _update(self, service: str, files: list[Spooled]) -> list[Spooled]:
        """Adds a version if something has changed. Returns the files that are done."""
        name = records_of(service)
        await self.proposer.read_barrier()
        base, root = await self.reads.query(read_root, name)
        settings = await self.reads.query(read_recording, service)
        if not (root or settings):
            return files
        before = read_listing(await read_whole(self.blobs, root)) if root else Listing(0, 0)
        if done := [each for each in files if str(each) in before.taken.get(self.server, ())]:
            return done
        listing = before
        if settings:
            served = await self.find_inputs(service, before.inputs)
            listing = replace(before, keep=settings.keep, size=settings.size)
            listing = with_inputs(listing, served, self.clock.now())
        elif not (files or before.segments):
            await self.proposer.propose(DeleteDataset(self.clock.now(), name))
            return []
        files, contents = await asyncio.to_thread(read_files, self.folder, files)
        if contents and (await self.blobs.least_spare_bytes())[1] < sum(x.size for x in contents):
            contents = {}
        old, new = fit(listing, list(contents), self._expiry_time())
        sampled = sum(each.records + each.dropped for each in files)
        listing = replace(
            listing,
            segments=tuple([await self._store(x, contents) for x in group(listing, old, new)]),
            dropped=before.dropped + sampled - sum(each.records for each in new),
            taken=before.taken | ({self.server: tuple(map(str, files))} if files else {}),
        )
        listing = without_orphans(listing)
        if listing == before:
            return []
        hash, _ = await self.blobs.add(once(msgpack.encode(listing)))
        had = {root, *(each.hash for each in before.segments)} - {""}
        has = {hash, *(each.hash for each in listing.segments)}
        content = Content(hash, None, sum(each.size for each in listing.segments), 1)
        command = StoreRecords(
            self.clock.now(), name, base, content, pack_hashes(has - had), pack_hashes(had - has),
            sum(each.size for each in new), has_deleted=len(old) < len(before.segments),
        )  # fmt: skip
        (answer,) = await self.proposer.propose(command)
        return files if answer is True else []

    async def _store(self, parts: list[Segment], contents: dict[Segment, bytes]) -> Segment:
        if len(parts) == 1:
            if parts[0] in contents:
                await self.blobs.put(parts[0].hash, once(contents[parts[0]]))
            return parts[0]
        pieces = [contents.get(x) or await read_whole(self.blobs, x.hash) for x in parts]
        hash, size = await self.blobs.add(once(await asyncio.to_thread(join_segments, pieces)))
        first, last = min(each.first for each in parts), max(each.last for each in parts)
        return Segment(hash, size, sum(each.records for each in parts), first, last)

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            await self.run_once()
            await asyncio.sleep(INTERVAL_S)


async def once(data: bytes) -> AsyncIterator[bytes]:
    yield data
