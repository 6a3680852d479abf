"""Finds the blobs that the ledger references and this server lacks, and which servers have them.

Blobs in the bucket need no copy on a server. A server that doesn't answer may have any blob, so a
blob is lost only if each one has said that it lacks it.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from grampus.domain.health.files import FileCheck, MissingFiles
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread

#: Hashes in one query, and in one question to another server.
PAGE_SIZE = 500
#: Of each kind of missing blob, so many are remembered. The others are only counted.
MAX_LISTED = 50_000
#: So many owners of missing blobs are named.
MAX_OWNERS = 20

#: Returns the sizes of blobs on a server, -1 for those that it lacks; None if it doesn't answer.
Ask = Callable[[int, list[str]], Awaitable[list[int] | None]]
_NOBODY = frozenset[int]()


class Wanted(NamedTuple):
    size: int
    #: The servers that have it; empty if only a silent one may.
    holders: frozenset[int]


@dataclass
class Findings:
    """The blobs that this server lacks."""

    #: Those that aren't lost, and their number for each set of holders.
    wanted: dict[str, Wanted] = field(default_factory=dict)
    unreachable: list[str] = field(default_factory=list)
    counts: Counter[frozenset[int]] = field(default_factory=Counter)
    lost: set[str] = field(default_factory=set)
    lost_count: int = 0

    def add(self, hash: str, size: int, holders: frozenset[int]) -> None:
        self.counts[holders] += 1
        if holders and len(self.wanted) < MAX_LISTED:
            self.wanted[hash] = Wanted(size, holders)
        elif not holders and len(self.unreachable) < MAX_LISTED:
            self.unreachable.append(hash)

    def add_lost(self, hash: str) -> None:
        self.lost_count += 1
        if len(self.lost) < MAX_LISTED:
            self.lost.add(hash)

    def on_fetched(self, hash: str) -> None:
        if (wanted := self.wanted.pop(hash, None)) is not None:
            self.counts[wanted.holders] -= 1


class BlobSurvey:
    def __init__(
        self,
        blobs: LocalBlobStore,
        reads: RunReaders,
        outside_bucket: Callable[[list[str]], Awaitable[list[str]]],
    ) -> None:
        self._blobs, self._query = blobs, reads.query_with_retries
        self._outside_bucket = outside_bucket

    async def take(self, servers: Sequence[int], ask: Ask, lost: Collection[str] = ()) -> Findings:
        """`lost` has blobs that were lost before. A silent server leaves no hope for those."""
        found, answering = Findings(), list(servers)
        after = ""
        while page := await self._query(RunQueries.named_blobs, after, PAGE_SIZE):
            after = page[-1]
            if not (missing := await self._missing_of(page)):
                continue
            replies = await asyncio.gather(*(ask(id, missing) for id in answering))
            sizes = {id: x for id, x in zip(answering, replies, strict=True) if x is not None}
            answering, nowhere = list(sizes), list[str]()
            for index, hash in enumerate(missing):
                if holders := frozenset(id for id in sizes if sizes[id][index] >= 0):
                    found.add(hash, sizes[min(holders)][index], holders)
                else:
                    nowhere.append(hash)
            for hash in await self._still_missing(nowhere):
                if hash in lost or len(answering) == len(servers):
                    found.add_lost(hash)
                else:
                    found.add(hash, 0, _NOBODY)
        return found

    async def summarize(self, found: Findings) -> FileCheck:
        return FileCheck(
            await self.describe(found.lost_count, list(found.lost)),
            await self.describe(found.counts[_NOBODY], found.unreachable),
        )

    async def describe(self, count: int, hashes: list[str]) -> MissingFiles:
        """`hashes` has some of `count` blobs."""
        owners = set[str]()
        for start in range(0, len(hashes), PAGE_SIZE):
            page = hashes[start : start + PAGE_SIZE]
            owners.update(await self._query(RunQueries.blob_owners, page))
        named = await on_blob_thread(sorted, owners)
        if len(named) > MAX_OWNERS:
            named[MAX_OWNERS:] = [f"{len(named) - MAX_OWNERS:,} more"]
        return MissingFiles(count, tuple(named))

    async def _missing_of(self, hashes: list[str]) -> list[str]:
        absent = await on_blob_thread(lambda: [h for h in hashes if self._blobs.size(h) < 0])
        return await self._outside_bucket(absent)

    async def _still_missing(self, hashes: list[str]) -> list[str]:
        """While the others were asked, a blob may have been released, or moved to the bucket."""
        if not hashes:
            return []
        return await self._missing_of(await self._query(RunQueries.referenced_blobs, hashes))
