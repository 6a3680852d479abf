"""Lets attempts take turns if their datasets don't fit on the disk together.

An attempt books the room for all its copies at once, and nobody waits for an attempt that is
waiting itself. So two attempts never wait for each other.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import NamedTuple
from weakref import WeakSet

from grampus.domain.scalars.size import describe_size
from grampus.worker.datasets.copies import Copies, Copy
from grampus.worker.staging.blob_transfer import BlobTransfer
from grampus.worker.staging.booked.process import CannotStartHere

#: How long an attempt waits before it is returned, and how often it looks at the disk, in seconds.
TURN_TIMEOUT_S, _POLL_S = 600.0, 2.0


class Need(NamedTuple):
    #: The copies that an attempt would use, and how many bytes it would add to the disk.
    copies: list[Copy]
    size: int


class DiskRoom:
    """All teams of a worker share it. Use it on the event loop."""

    def __init__(self, transfer: BlobTransfer) -> None:
        self._transfer = transfer
        self.stores = WeakSet[Copies]()
        #: The bytes of the copies that are being filled.
        self._booked = 0
        #: The waiting attempts in order of arrival, each with the future that wakes it.
        self._waiting: dict[Callable[[], Need], asyncio.Future[None]] = {}

    @asynccontextmanager
    async def booking(
        self, measure: Callable[[], Need], on_progress: Callable[[str], None]
    ) -> AsyncIterator[None]:
        """Waits until there is room, or until waiting can't bring any. The block has to take its
        copies before it awaits anything. Raises CannotStartHere."""
        try:
            await self._wait(measure, on_progress)
        finally:
            self._waiting.pop(measure, None)
        size = measure().size
        self._booked += size
        try:
            yield
        finally:
            self._booked -= size
            self.wake()

    def wake(self) -> None:
        """Call it when an attempt has given its copies back."""
        for woken in self._waiting.values():
            if not woken.done():
                woken.set_result(None)

    async def _wait(self, measure: Callable[[], Need], on_progress: Callable[[str], None]) -> None:
        loop = asyncio.get_running_loop()
        until = loop.time() + TURN_TIMEOUT_S
        while not self._fits(need := measure()):
            woken = self._waiting[measure] = loop.create_future()
            idle_bytes = await self._transfer.disk.make_room(need.size, need.copies)
            if self._fits(measure()):
                return
            if measure() != need:
                self.wake()
            removals = {each for copies in self.stores for each in copies.removals}
            most = self._transfer.blobs.spare_bytes() + idle_bytes + self._held_bytes()
            if need.size > most and not (removals or self._booked or woken.done()):
                return
            why = (
                f"its datasets need {describe_size(need.size)} on the worker's disk, which has no"
                " room until other tasks end. Readers with `read_only` share one copy"
            )
            if loop.time() >= until:
                raise CannotStartHere(why)
            on_progress("making room for its datasets" if removals else why)
            await asyncio.wait(removals or [woken], timeout=_POLL_S)

    def _fits(self, need: Need) -> bool:
        return not need.size or need.size + self._booked <= self._transfer.blobs.spare_bytes()

    def _held_bytes(self) -> int:
        """Returns the size of the copies that will become free."""
        stuck = {copy for measure in self._waiting for copy in measure().copies}
        taken = {copy for copies in self.stores for copy in copies if not copy.is_free}
        return sum(copy.record.size for copy in taken - stuck)
