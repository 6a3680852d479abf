"""Knows which files of this machine may not have reached the disk before a power cut.

Tasks and installers don't sync what they write. The kernel writes it within `WRITTEN_AFTER_MS`, and
at the latest when the machine shuts down. So if the worker finds a new boot ID, and its last
process did not stop in order, everything from the last minutes of the earlier boot is *suspect*.

| file | content | synced |
|---|---|---|
| `boots` | the boot of the last start, and the power cuts so far | at each start |
| `alive` | when the worker last ran | no: an older time only makes more files suspect |
| `stopped` | see `process/stop_mark` | no |
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.errors import FolderError
from grampus.protocol.session import MAX_POWER_CUTS, UnsyncedTime
from grampus.storage import secret_file
from grampus.storage.machine_id import boot_id
from grampus.worker.process.stop_mark import STOP_FILE, StopMark, remove_stop_mark

log = logging.getLogger("grampus.worker")

#: After this time the kernel has written a file to the disk. By default, it begins after 30 s.
WRITTEN_AFTER_MS = 5 * 60 * 1000
ALIVE_INTERVAL_S = 15.0
#: How much older than the cut the time in `alive` can be.
_ALIVE_LAG_MS = 60_000
BOOTS_FILE, _ALIVE_FILE = "boots", "alive"
#: `alive` is overwritten in place, so it always has this size.
_ALIVE_BYTES = 128
_T = TypeVar("_T")


class PowerCut(Struct, frozen=True):
    """A boot that ended without a shutdown, and the wall times in ms of what is suspect."""

    boot: str
    since: int
    until: int
    #: Whether the servers have warned its runs, and whether uv's cache was checked.
    is_reported: bool = False
    is_repaired: bool = False


class _Alive(Struct, frozen=True):
    boot: str
    at: int


class _Boots(Struct, frozen=True):
    last_start: _Alive
    cuts: tuple[PowerCut, ...] = ()


class PowerCuts:
    """The power cuts of the worker in `folder`. `now` returns the wall time in ms."""

    def __init__(self, folder: Path, now: Callable[[], int]) -> None:
        self._folder, self._now = folder, now
        self._start = _Alive(boot_id(), now())
        before = self._read(BOOTS_FILE, _Boots)
        self.cuts = () if before is None else before.cuts
        is_new_boot = before is not None and before.last_start.boot != self._start.boot
        if before is not None and is_new_boot and (cut := self._find_cut(before.last_start)):
            self.cuts = (*self.cuts, cut)[-MAX_POWER_CUTS:]
        self._is_saved = False
        self._save()

    def _find_cut(self, start: _Alive) -> PowerCut | None:
        now, stop = self._start.at, self._read(STOP_FILE, StopMark)
        if stop is not None and stop.boot == start.boot:
            if not stop.left_attempts:
                return None
            # Their results were never reported, and nothing was installed after the stop.
            return PowerCut(start.boot, stop.at, now, is_reported=True, is_repaired=True)
        alive = self._read(_ALIVE_FILE, _Alive)
        at = alive.at if alive is not None and alive.boot == start.boot else start.at
        log.warning(
            "the machine restarted without shutting down this worker, so the files of its last"
            " minutes may be incomplete. Packages are installed again, and runs get a warning"
        )
        # A machine without a battery may start with a clock that is behind.
        until = now if now >= at else at + _ALIVE_LAG_MS
        return PowerCut(start.boot, at - WRITTEN_AFTER_MS, until)

    def is_suspect(self, written_at: int, boot: str | None = None) -> bool:
        """Returns True if something that was written at this time may be incomplete. Pass the
        `boot` of that time if you know it."""
        if boot is not None:
            return any(cut.boot == boot and cut.since <= written_at for cut in self.cuts)
        return any(cut.since <= written_at <= cut.until for cut in self.cuts)

    def unreported(self) -> tuple[UnsyncedTime, ...]:
        """Returns `Register.power_cuts`."""
        cuts = (cut for cut in self.cuts if not cut.is_reported)
        return tuple(UnsyncedTime(cut.boot, cut.since, self._now() - cut.since) for cut in cuts)

    def on_reported(self) -> None:
        if not all(cut.is_reported for cut in self.cuts):
            self.cuts = tuple(replace(cut, is_reported=True) for cut in self.cuts)
            self._save()

    def unrepaired_since(self) -> int | None:
        """Returns from when on the installer's cache is suspect, or None if it isn't."""
        return min((cut.since for cut in self.cuts if not cut.is_repaired), default=None)

    def on_repaired(self) -> None:
        self.cuts = tuple(replace(cut, is_repaired=True) for cut in self.cuts)
        self._save()

    async def run(self) -> None:
        """Records that the worker is alive, until it is cancelled."""
        while True:
            self.record_alive()
            await asyncio.sleep(ALIVE_INTERVAL_S)

    def record_alive(self) -> None:
        if not self._is_saved or not os.path.exists(self._folder / BOOTS_FILE):
            self._save()
        if not self._is_saved:
            return  # The next start needs the files of the earlier boot.
        remove_stop_mark(self._folder)  # A warden may have left while this worker started.
        data = msgspec.json.encode(_Alive(self._start.boot, self._now())).ljust(_ALIVE_BYTES)
        with suppress(OSError):
            descriptor = os.open(self._folder / _ALIVE_FILE, os.O_WRONLY | os.O_CREAT, 0o600)
            try:
                os.pwrite(descriptor, data, 0)
            finally:
                os.close(descriptor)

    def _save(self) -> None:
        """A worker starts even if its disk is full, so this is repeated until it works."""
        remove_stop_mark(self._folder)
        try:
            content = msgspec.json.encode(_Boots(self._start, self.cuts))
            secret_file.write(self._folder / BOOTS_FILE, content)
            self._is_saved = True
        except FolderError:
            self._is_saved = False

    def _read(self, name: str, kind: type[_T]) -> _T | None:
        try:
            return msgspec.json.decode((self._folder / name).read_bytes(), type=kind)
        except (OSError, msgspec.DecodeError):
            return None
