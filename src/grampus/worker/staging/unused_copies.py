"""Removes the working copies of notes that are long unused, or whose room a task needs."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from grampus.clock import Clock
from grampus.errors import Refused
from grampus.worker.disk.idle import Idle

log = logging.getLogger("grampus.worker")

#: Seconds before the first look at the copies, and between two of them.
FIRST_AFTER_S, INTERVAL_S = 600, 6 * 3600


async def remove_unused_copies(folders: Callable[[], list[Path]], clock: Clock) -> None:
    """Runs until it is cancelled."""
    await asyncio.sleep(FIRST_AFTER_S)
    while True:
        for copies in folders():
            if not await asyncio.to_thread(copies.is_dir):
                continue
            from grampus.tasks.notebook.working_copy.cleanup import remove_unused

            for owner in await asyncio.to_thread(remove_unused, copies, clock.now()):
                log.info("the unused working copy of %s is removed", owner)
        await asyncio.sleep(INTERVAL_S)


class NotebookCopies:
    """The working copies in one folder, as a store of the worker's disk."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        #: By path and last use. A full disk is listed every few seconds, and measuring takes long.
        self._sizes: dict[tuple[Path, int], int] = {}

    async def list_idle(self) -> list[Idle]:
        self._sizes = await asyncio.to_thread(self._measure)
        return [
            Idle(place, size, used_at, partial(asyncio.to_thread, _drop, place))
            for (place, used_at), size in self._sizes.items()
            if size
        ]

    def _measure(self) -> dict[tuple[Path, int], int]:
        if not self._folder.is_dir():
            return {}
        from grampus.tasks.notebook.working_copy.cleanup import list_unused, replaceable_size

        sizes = {}
        for place, used_at in list_unused(self._folder):
            known = self._sizes.get((place, used_at))
            sizes[place, used_at] = replaceable_size(place) if known is None else known
        return sizes


def _drop(place: Path) -> None:
    """Somebody may have opened or changed the copy since it was listed."""
    from grampus.tasks.notebook.working_copy.cleanup import remove_copy

    with suppress(Refused, FileNotFoundError):
        remove_copy(place, only_if_unneeded=True)
