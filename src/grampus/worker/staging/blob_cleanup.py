"""Evicts blobs from a worker's store: those unused for a week, and the least recently used ones
when the store is too large. The disk's owner evicts others when a task needs room.

The servers have a copy of each, except for outputs that are still being uploaded. Those stay, as do
the inputs of current attempts.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import Counter
from collections.abc import AsyncIterator, Callable, Collection, Set
from contextlib import asynccontextmanager, suppress
from functools import partial
from operator import itemgetter

from grampus.clock import Clock
from grampus.errors import NotFound
from grampus.storage.blob_store import LocalBlobStore
from grampus.worker.disk.idle import Idle

log = logging.getLogger("grampus.worker")

#: Time between two searches of the store.
INTERVAL_S = 60.0
#: A blob that was not used for this time is removed.
MAX_UNUSED_S = 7 * 24 * 3600
#: A blob that was used within this time stays, because it may be about to be unpacked.
MIN_UNUSED_S = 60
#: The blobs of `evict_soon` stay for this time. Small ones stay while there is room.
BRIEFLY_S, _SMALL_BYTES = 300, 256 * 1024


class BlobCleanup:
    """Keeps the store smaller than the spare room on its disk."""

    def __init__(
        self, blobs: LocalBlobStore, clock: Clock, in_use: Callable[[], Set[str]] = frozenset
    ) -> None:
        self._blobs = blobs
        self._clock = clock
        self._in_use = in_use
        self._brief: set[str] = set()
        self._joining = Counter[str]()

    def _needed(self) -> Set[str]:
        return self._in_use() | self._joining.keys()

    @asynccontextmanager
    async def joining(self, parts: Collection[str]) -> AsyncIterator[None]:
        """Keeps blobs while the block copies them into a folder, and then removes them."""
        self._joining += Counter(parts)
        try:
            yield
        finally:
            self._joining -= Counter(parts)
        for hash in parts:
            await self._drop(hash, math.inf)

    async def list_idle(self) -> list[Idle]:
        blobs, brief, now = self._blobs, set(self._brief), self._clock.now() / 1000
        needed = self._needed()

        def read() -> list[Idle]:
            entries = []
            for hash, used_at in blobs.hashes():
                before = math.inf if hash in brief else now - MIN_UNUSED_S
                if used_at < before and hash not in needed:
                    # The worker has a brief one's bytes twice, so it goes first.
                    used_ms = 0 if hash in brief else int(used_at * 1000)
                    drop = partial(self._drop, hash, before)
                    entries.append(
                        Idle(hash, max(blobs.size(hash), 0), used_ms, drop, is_data=True)
                    )
            return entries

        return await asyncio.to_thread(read)

    async def measure_new(self) -> int:
        """Returns the size of the blobs that `list_idle` leaves out only because they are new."""
        blobs, others = self._blobs, self._needed() | self._brief
        since = self._clock.now() / 1000 - MIN_UNUSED_S

        def read() -> int:
            new = {hash for hash, used_at in blobs.hashes() if used_at >= since}
            return sum(max(blobs.size(hash), 0) for hash in new.difference(others))

        return await asyncio.to_thread(read)

    async def _drop(self, hash: str, before: float) -> None:
        """The name goes at once, so no attempt can take the blob meanwhile. Freeing its bytes takes
        long, and happens when the file is closed."""
        if hash not in self._needed():
            with suppress(NotFound), self._blobs.open_unchecked(hash) as file:
                self._blobs.remove(hash, before)
                await asyncio.to_thread(file.close)

    def evict_soon(self, hash: str) -> None:
        """Shortens the stay of a blob whose bytes the worker also has in another form."""
        self._brief.add(hash)

    async def run(self) -> None:
        """Runs until cancelled."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            await self.run_once()

    async def run_once(self) -> None:
        try:
            await asyncio.to_thread(self.remove_unused, self._needed())
        except OSError as error:
            log.warning("old blobs cannot be removed: %s", error)

    def remove_unused(self, in_use: Set[str] = frozenset()) -> int:
        """Removes unused blobs and returns their number."""
        blobs, now = self._blobs, self._clock.now() / 1000
        blobs.discard_idle_uploads()
        for hash in self._brief - in_use:
            if blobs.size(hash) > _SMALL_BYTES:
                blobs.remove(hash, now - BRIEFLY_S)
            if blobs.size(hash) < 0:
                self._brief.discard(hash)
        stored = sorted(blobs.hashes(), key=itemgetter(1))
        total, removed = sum(blobs.size(hash) for hash, _ in stored), 0
        for hash, used_at in stored:
            is_tight = blobs.spare_bytes() < total
            before = now - (MIN_UNUSED_S if is_tight else MAX_UNUSED_S)
            if used_at >= before:
                break
            if hash not in in_use:
                total -= blobs.size(hash)
                blobs.remove(hash, before)
                removed += 1
        return removed
