"""Starts this server's scrub, and remembers how far it has come, in DIR/scrub.json."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.clock import Clock
from grampus.domain.health.upkeep import ScrubReport
from grampus.errors import FolderError, GrampusError
from grampus.scheduler.wake_signal import WakeSignal
from grampus.server.upkeep import process
from grampus.server.upkeep.jobs import KINDS, Found, Notice, Position, Progress, Scrub
from grampus.storage import secret_file

log = logging.getLogger("grampus.scrub")

FILE = "scrub.json"
#: Seconds between two looks at what is due. The first one comes that long after the start.
CHECK_S = 900.0
#: The time between the beginnings of two passes, in ms. It leaves a day for a slower pass.
INTERVAL_MS = 6 * 86_400_000


class _Saved(Struct, frozen=True):
    report: ScrubReport = ScrubReport()
    position: Position = Position()


class Scrubber:
    def __init__(
        self, job: Scrub, clock: Clock, on_found: Callable[[Found], Awaitable[None]]
    ) -> None:
        self._job, self._clock, self._on_found = job, clock, on_found
        self._file, self._wake = Path(job.shelf.data, FILE), WakeSignal()
        saved = _Saved()
        with suppress(OSError, msgspec.MsgspecError):
            saved = msgspec.json.decode(self._file.read_bytes(), type=_Saved)
        self.report = saved.report
        self._position = saved.position if saved.position.kind in KINDS else Position()
        if self.report.is_running:
            self._wake.set()

    def request(self) -> None:
        """Begins a pass, or continues the one that has begun."""
        if not self.report.is_running:
            self.report = ScrubReport(self._clock.now(), is_running=True)
            self._position = Position()
        self.report = replace(self.report, problem="")
        self._wake.set()

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            await self._wake.wait_at_most(CHECK_S)
            self._wake.clear()
            await self.run_once()

    async def run_once(self) -> None:
        began = self.report.began
        is_due = began is None or abs(self._clock.now() - began) >= INTERVAL_MS
        if is_due and not self.report.is_running:
            self.request()
        if not self.report.is_running:
            return
        await self._save()
        try:
            await process.run_job(replace(self._job, start=self._position), self._on_notice)
        except (GrampusError, OSError) as error:
            log.warning("the scrub can't continue for now: %s", error)
            self.report = replace(self.report, problem=str(error))
        else:
            now = self._clock.now()
            self.report = replace(self.report, is_running=False, finished=now, problem="")
            log.info("the scrub has finished, and found %d damaged files", self.report.damaged)
        await self._save()

    async def _on_notice(self, notice: Notice) -> None:
        if isinstance(notice, Progress):
            self._position = notice.position
            self.report = replace(
                self.report, read_bytes=notice.read_bytes, total_bytes=notice.total_bytes
            )
            await self._save()
        elif isinstance(notice, Found):
            self.report = replace(self.report, damaged=self.report.damaged + 1)
            await self._save()  # Repairing the ledger ends this task.
            await self._on_found(notice)

    async def _save(self) -> None:
        content = msgspec.json.encode(_Saved(self.report, self._position))
        with suppress(FolderError):  # A full disk only costs the position.
            await asyncio.to_thread(secret_file.write, self._file, content)
