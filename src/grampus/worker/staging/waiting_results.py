"""Reports the tasks that have no room to write their results, and makes room for them."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from contextlib import suppress

from grampus.domain.scalars.size import describe_size
from grampus.storage.blob_threads import on_blob_thread
from grampus.tasks.values.waiting_result import WAITING_LINK
from grampus.worker.staging.blob_transfer import BlobTransfer
from grampus.worker.staging.staged_attempts import RunningAttempt


class WaitingResults:
    def __init__(
        self,
        running: Callable[[], Iterable[RunningAttempt]],
        scratch_of: Callable[[str], str],
        transfer: BlobTransfer,
        set_waiting: Callable[[int, str], None],
    ) -> None:
        self._running, self._scratch_of = running, scratch_of
        self._transfer, self._set_waiting = transfer, set_waiting
        self._reported = set[int]()

    async def check(self) -> None:
        sizes = dict[int, int]()
        for attempt in self._running():
            with suppress(OSError, ValueError):
                link = f"{self._scratch_of(attempt.stem)}/{WAITING_LINK}"
                sizes[attempt.n] = int(os.readlink(link)[:20])
        for n in self._reported - sizes.keys():
            self._set_waiting(n, "")
        self._reported = set(sizes)
        for n, size in sizes.items():
            text = f"the disk there has no room for its result of about {describe_size(size)}"
            self._set_waiting(n, f"{text}: free some space")
        if sizes:
            await on_blob_thread(self._transfer.blobs.make_way, max(sizes.values()))
            await self._transfer.disk.make_room(max(sizes.values()))
