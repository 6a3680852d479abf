"""Stops the attempt that fills a disk, before the other attempts and the worker itself run out."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from grampus.domain.scalars.size import describe_size
from grampus.system.disk_space import free_and_reserve
from grampus.worker.disk.usage import Usage, measure

#: How often it looks at the disks, in seconds: usually, and while one has less than
#: `_TIGHT_RESERVES` times its reserve.
_CHECK_S, _TIGHT_CHECK_S, _TIGHT_RESERVES = 1.0, 0.25, 5
#: For so many seconds, a write counts as recent.
RECENT_S = 60
#: How long one round may measure, and how many times that duration passes before the next one.
_MEASURE_S, _PAUSE_FACTOR = 2.0, 4
#: How long the files of a stopped attempt get to disappear, in seconds.
_REMOVAL_S = 3.0


class Writer(NamedTuple):
    """A running attempt."""

    n: int
    shim: int
    #: Its own folders on the disk.
    folders: Sequence[str]


def find_filler(now: Mapping[int, Usage], before: Mapping[int, Usage], reserve: int) -> int | None:
    """Returns the attempt that has grown most. One that has little, or has hardly grown, isn't the
    cause, and stopping it wouldn't help."""
    growth = {n: x.size - before[n].size if n in before else x.recent for n, x in now.items()}
    large = [n for n, x in now.items() if x.size >= reserve // 2 and growth[n] > reserve // 64]
    return max(large, key=growth.__getitem__, default=None)


class FillerWatch:
    def __init__(
        self,
        places: Sequence[str],
        writers: Callable[[], list[Writer]],
        clean_up: Callable[[], Awaitable[None]],
        stop: Callable[[int, str], None],
        now: Callable[[], int],
    ) -> None:
        """`places` has a folder on each disk. `clean_up` deletes what nobody needs, and `stop`
        fails an attempt with a reason."""
        self._places, self._writers, self._clean_up = places, writers, clean_up
        self._stop, self._now = stop, now
        #: By place: the least that each attempt has had since the disk got low, or the last stop.
        self._before: dict[str, dict[int, Usage]] = {}
        self._stopped: int | None = None

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            pause = await self.check()
            await asyncio.sleep(pause)

    async def check(self) -> float:
        """Returns after how many seconds to call it again."""
        if self._stopped is not None:
            if all(each.n != self._stopped for each in self._writers()):
                self._stopped = None
                return _REMOVAL_S
            return _TIGHT_CHECK_S
        pause = _CHECK_S
        for place in self._places if self._writers() else ():
            with suppress(OSError):
                free, reserve = await asyncio.to_thread(free_and_reserve, place)
                if free < _TIGHT_RESERVES * reserve:
                    pause = min(pause, _TIGHT_CHECK_S)
                if free >= reserve:
                    self._before.pop(place, None)
                elif self._stopped is None:
                    began = self._now()
                    await self._relieve(place)
                    took = min((self._now() - began) / 1000, _MEASURE_S)
                    pause = max(pause, _PAUSE_FACTOR * took)
        return pause

    async def _relieve(self, place: str) -> None:
        """Results and their uploads may still use half of the reserve."""
        await self._clean_up()
        usage = await asyncio.to_thread(self._measure, place, self._writers())
        before = self._before.get(place, {})
        self._before[place] = {n: min(x, before.get(n, x)) for n, x in usage.items()}
        free, reserve = await asyncio.to_thread(free_and_reserve, place)
        if free < reserve // 2 and (n := find_filler(usage, before, reserve)) is not None:
            self._stopped, self._before[place] = n, usage
            self._stop(
                n,
                f"it was stopped because it was filling its worker's disk: its files had"
                f" {describe_size(usage[n].size)}, and only {describe_size(free)} were left in"
                f" {place}. Write less, delete files as you go, or use a worker with a larger disk",
            )

    def _measure(self, place: str, writers: list[Writer]) -> dict[int, Usage]:
        device, since = os.stat(place).st_dev, self._now() / 1000 - RECENT_S
        return {
            each.n: measure(each.folders, device, _MEASURE_S / len(writers), since, each.shim)
            for each in writers
        }
