"""Makes room on a worker's disk, from the idle copies of all its stores and teams.

A store only lists what can be had again, so a result that awaits its upload, a working copy with
unsaved files, checkpoints and Airflow's homes are never evicted.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import TypeVar

from grampus.domain.health.disks import low_mark
from grampus.storage.blob_store import DiskFull, LocalBlobStore
from grampus.system.side_work import contained
from grampus.worker.disk.idle import Idle, eviction_order, worth_evicting

T = TypeVar("T")
#: While nothing asks for room, younger code and environments stay. Otherwise, on a disk that is
#: always nearly full, each step would install its packages again.
RECENT_MS = 10 * 60 * 1000
#: How often the disk is looked at during a build, in seconds.
_POLL_S = 0.1
#: The same at other times, and while tasks have less than `_TIGHT_RESERVES` times the reserve.
_WATCH_S, _TIGHT_WATCH_S, _TIGHT_RESERVES = 5.0, 0.25, 5


class Disk:
    """Use it on the event loop."""

    def __init__(self, blobs: LocalBlobStore) -> None:
        self._blobs = blobs
        #: Each returns the idle entries of one store.
        self.stores: list[Callable[[], Awaitable[list[Idle]]]] = []
        #: Returns how many attempts are on the worker, apart from endpoints.
        self.count_tasks: Callable[[], int] = int
        #: Returns the size of the blobs that are unused, but still too new to count as idle.
        self.measure_new: Callable[[], Awaitable[int]] | None = None
        #: If evicting everything would leave the disk nearly full, the bytes that should be free.
        self.short_of = 0
        self._evicting = asyncio.Lock()

    def spare_bytes(self) -> int:
        return self._blobs.spare_bytes()

    def capacity(self) -> int:
        """Returns how many bytes the empty disk could take."""
        return self._blobs.disk_size() - self._blobs.space()[1]

    async def make_room(self, size: int, spared: Collection[object] = ()) -> int:
        """Evicts until `size` bytes are spare, and returns 0. If even all idle copies wouldn't be
        enough, they stay, and it returns their size."""
        if size <= self._blobs.spare_bytes():
            return 0
        async with self._evicting:
            order = eviction_order(await self._list(), spared)
            idle_bytes = sum(each.size for each in order)
            _, reserve = self._blobs.space()  # A download may use half of it.
            if size > self._blobs.spare_bytes() + idle_bytes + reserve // 2:
                return idle_bytes
            await self._evict(order, size)
            return 0

    async def make_room_after(self, error: BaseException) -> bool:
        """Call it when work has found the disk full. Returns True if there is more room now."""
        (free, reserve), spare = self._blobs.space(), self._blobs.spare_bytes()
        if isinstance(error, DiskFull) and error.size > spare:
            await self.make_room(error.size)
            return self._blobs.space()[0] > free
        async with self._evicting:  # Its size is unknown, so each try gets twice the room.
            entries = worth_evicting(await self._list(), reserve // 2 - free)
            return await self._evict(eviction_order(entries), 2 * spare + 1)

    async def watch(self, now: Callable[[], int]) -> None:
        """Keeps the reserve until it is cancelled. A fast writer can use that up in a second."""
        is_tight, measured = False, 0
        while True:
            await asyncio.sleep(_TIGHT_WATCH_S if is_tight else _WATCH_S)
            await self.keep_reserve(now())
            if not is_tight or now() >= measured + _WATCH_S * 1000:
                self.short_of, measured = await self.measure_shortage(), now()
            free, reserve = self._blobs.space()
            is_tight = self.count_tasks() > 0 and reserve < free < _TIGHT_RESERVES * reserve

    async def measure_shortage(self) -> int:
        """Returns `short_of`. Idle copies count as free: a busy worker fills its disk with them."""
        free, reserve = self._blobs.space()
        wanted = low_mark(reserve)
        if free < wanted:
            free += sum(each.size for each in await self._list())
        return wanted if free < wanted else 0

    async def keep_reserve(self, now: int) -> None:
        """Evicts for running tasks, which write without asking."""
        if not self._blobs.spare_bytes():
            async with self._evicting:
                idle = await self._list()
                free, reserve = self._blobs.space()
                going = [each for each in idle if each.is_data or now - each.used_at > RECENT_MS]
                if not self.count_tasks() or sum(each.size for each in going) <= reserve - free:
                    old = [each for each in idle if now - each.used_at > RECENT_MS]
                    going = worth_evicting(old, reserve - free)
                await self._evict(eviction_order(going), reserve or 1)

    async def build(self, work: Callable[[], Awaitable[T]]) -> T:
        """Repeats work that has failed after it had filled the disk, for as long as something can
        give way. `work` must be able to start over."""
        while True:
            watch = _FullnessWatch(self._blobs)
            try:
                return await work()
            except Exception as error:
                was_full = watch.was_full or not self._blobs.spare_bytes()
                if not was_full or not await self.make_room_after(error):
                    raise
            finally:
                watch.timer.cancel()

    async def _list(self) -> list[Idle]:
        entries = []
        for list_idle in list(self.stores):
            with contained("listing idle copies"):
                entries += await list_idle()
        return entries

    async def _evict(self, order: list[Idle], size: int) -> bool:
        """Returns True if it has evicted anything. It asks the disk after each entry, because
        clones and hard links free less than their size."""
        has_evicted = False
        for entry in order:
            if self._blobs.spare_bytes() >= size:
                break
            with contained("evicting an idle copy"):
                await entry.drop()
                has_evicted = True
        return has_evicted


class _FullnessWatch:
    """An installer deletes its temporary files when it fails, so looking afterward won't do."""

    def __init__(self, blobs: LocalBlobStore) -> None:
        self._blobs, self.was_full = blobs, False
        self._look()

    def _look(self) -> None:
        with suppress(OSError):
            self.was_full |= not self._blobs.spare_bytes()
        self.timer = asyncio.get_running_loop().call_later(_POLL_S, self._look)
