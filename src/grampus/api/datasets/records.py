"""Reads a service's records on a server: the newest, those with an ID, or an even sample."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from random import Random

from msgspec import msgpack

from grampus.api.backend import BlobStore
from grampus.datasets.records.listing import Difference, Listing, Segment, read_listing
from grampus.datasets.records.segments import Record, read_record, split_segment
from grampus.domain.datasets.records import records_of
from grampus.ledger.datasets.records import read_root
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.system.allowance import JSON_BYTE, spend

#: The most bytes in a sample, roughly.
MAX_BYTES = 4 << 20


async def read_whole(blobs: BlobStore, hash: str) -> bytes:
    with await blobs.open_file(hash) as file:
        data = await asyncio.to_thread(file.read)
    spend(JSON_BYTE * len(data))
    return data


@dataclass(frozen=True)
class StoredRecords:
    blobs: BlobStore
    listing: Listing
    now: int

    @classmethod
    async def open(
        cls, reads: RunReaders, blobs: BlobStore, service: str, now: int
    ) -> StoredRecords:
        _, root = await reads.query(read_root, records_of(service))
        listing = read_listing(await read_whole(blobs, root)) if root else Listing(0, 0)
        return cls(blobs, listing, now)

    @property
    def segments(self) -> list[Segment]:
        """The newest first."""
        return sorted(self.listing.segments, key=lambda each: -each.last)

    @property
    def differences(self) -> list[Difference]:
        return list(filter(self._is_kept, self.listing.differences))

    async def newest(self, count: int, id: bytes | None = None) -> list[Record]:
        found: list[Record] = []
        for segment in self.segments:
            if len(found) == count and segment.last < found[-1].at:
                break
            data = await read_whole(self.blobs, segment.hash)
            found += await asyncio.to_thread(self._find, data, id)
            found = sorted(found, key=lambda each: -each.at)[:count]
        return found

    def _find(self, data: bytes, id: bytes | None) -> list[Record]:
        if id is not None and msgpack.encode(id) not in data:
            return []
        records = map(read_record, reversed(split_segment(data)))
        found = (each for each in records if id in (None, each.id, each.header_id or None))
        return list(filter(self._is_kept, found))

    async def sample(self, segments: Sequence[Segment], count: int) -> list[Record]:
        """Returns about `count` records, and the same ones each time. All records of these segments
        have the same chance."""
        found: list[Record] = []
        records, size = sum(x.records for x in segments), sum(x.size for x in segments)
        for segment in segments:
            share = min(1, count / records, MAX_BYTES / size)
            every = split_segment(await read_whole(self.blobs, segment.hash))
            chosen = Random(0).sample(every, max(1, round(share * len(every))))
            found += filter(self._is_kept, map(read_record, chosen))
        return found

    def _is_kept(self, record: Record | Difference) -> bool:
        return record.at + self.listing.keep > self.now
