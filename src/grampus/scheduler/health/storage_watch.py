"""While the servers' space is low, finds out whose files fill it, and lets the largest teams wait.

Every server has every file outside the bucket, so the leader only measures its own.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Sequence
from typing import TypeVar

from grampus.clock import Clock
from grampus.domain.health import storage
from grampus.domain.health.condition import Condition, Unknown
from grampus.errors import GrampusError
from grampus.ledger.health.holders import read_holders
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.core.inputs import StorageShort
from grampus.scheduler.owner_loader import read_rules
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread

log = logging.getLogger("grampus.health")

T = TypeVar("T")
#: How long it waits for the disk's free space, and for the list of files, in seconds.
_SPACE_S, _LISTING_S = 1.0, 60.0
#: The largest files are all looked up. Of the others, this many stand for the rest.
SAMPLE_SIZE, _PAGE_SIZE = 5_000, 500
#: The least time between two measurements in ms, and how many times its duration one is used.
_MEASURE_MS, _PAUSE_FACTOR = 10_000, 20


class StorageWatch:
    """Belongs to one leadership."""

    def __init__(
        self,
        server: str,
        blobs: LocalBlobStore,
        reads: RunReaders,
        clock: Clock,
        tell_scheduler: Callable[[Sequence[StorageShort]], None],
    ) -> None:
        self._server, self._blobs, self._query = server, blobs, reads.query_with_retries
        self._clock, self._tell_scheduler = clock, tell_scheduler
        self._sizes = Counter[storage.Holder]()
        self._measure_at = 0
        self._waiting = frozenset[str]()

    async def complete(self, found: list[Condition | Unknown]) -> list[Condition | Unknown]:
        """Returns the conditions, with the names of the largest holders in those about space."""
        try:
            return await self._complete(found)
        except (GrampusError, OSError, TimeoutError) as error:
            log.info("the stored files can't be measured for now: %s", error)
            return found

    async def _complete(self, found: list[Condition | Unknown]) -> list[Condition | Unknown]:
        low = [x for x in found if isinstance(x, Condition) and x.kind == "low_disk"]
        spare, reserve, total = await _within(_SPACE_S, self._read_space)
        if not low and not storage.is_tight(spare, reserve, total):
            self._measure_at = 0
            self._hold(frozenset())
            return found
        if (began := self._clock.ticks()) >= self._measure_at:
            self._measure_at = began + _PAUSE_FACTOR * _MEASURE_MS  # In case it fails.
            self._sizes = await self._measure()
            took = self._clock.ticks() - began
            self._measure_at = began + max(_MEASURE_MS, _PAUSE_FACTOR * took)
        rules = await self._query(lambda queries: read_rules(queries.database))
        teams = storage.sizes_of_teams(self._sizes, rules)
        self._hold(storage.find_waiting(teams, 0 if low else spare, reserve))
        others = [each for each in found if each not in low]
        if self._waiting and not low:
            low = [storage.teams_wait(self._server, spare)]
        return [*others, *(storage.with_largest(x, self._sizes, teams, self._waiting) for x in low)]

    def _read_space(self) -> tuple[int, int, int]:
        return self._blobs.spare_bytes(), self._blobs.space()[1], self._blobs.disk_size()

    def _hold(self, teams: frozenset[str]) -> None:
        if teams != self._waiting:
            self._waiting = teams
            self._tell_scheduler([StorageShort(teams)])

    async def _measure(self) -> Counter[storage.Holder]:
        sizes, found = await _within(_LISTING_S, self._sample), Counter[storage.Holder]()
        hashes = list(sizes)
        for start in range(0, len(hashes), _PAGE_SIZE):
            holders = await self._query(read_holders, hashes[start : start + _PAGE_SIZE])
            for hash, holder in holders.items():
                found[holder] += sizes[hash]
        return found

    def _sample(self) -> dict[str, int]:
        """Returns how many bytes each of the chosen blobs stands for."""
        sizes = Counter({hash: max(self._blobs.size(hash), 0) for hash, _ in self._blobs.hashes()})
        ranked = sizes.most_common()
        step = len(ranked) // SAMPLE_SIZE or 1
        rest = {hash: size * step for hash, size in ranked[SAMPLE_SIZE::step]}
        return dict(ranked[:SAMPLE_SIZE]) | rest


async def _within(seconds: float, work: Callable[[], T]) -> T:
    """A disk that hangs must not hold up the condition which says so."""
    async with asyncio.timeout(seconds):
        return await on_blob_thread(work)
