"""Decides when this server takes a backup, and gives up old ones when its disk fills.

Every server backs up its own ledger, so an election changes nothing.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from grampus.config import Config
from grampus.domain.health.upkeep import BackupReport
from grampus.errors import GrampusError
from grampus.ledger.bucket.queries import read_setting
from grampus.scheduler.wake_signal import WakeSignal
from grampus.server.backups.marker import explain_missing_disk, mark
from grampus.server.backups.shelf import FOLDER, Shelf, delete_backup, leaves_machine
from grampus.server.bucket.transfers import Transfers
from grampus.server.upkeep import process
from grampus.server.upkeep.backups.rotation import Disk
from grampus.server.upkeep.jobs import BucketTarget, Notice, TakeBackup, TrimBackups, Usage
from grampus.system.side_work import log_failure

log = logging.getLogger("grampus.backups")

#: Seconds between two looks at what is due.
CHECK_S = 30.0
#: In ms: how long a server runs before it takes a backup, how often it measures what the backups
#: take, and how long their folder may take to respond.
SETTLE_MS, TRIM_MS, HANGING_MS = 300_000, 1_800_000, 120_000
#: It settles only this long once it has missed a backup, because it may never run for long.
URGENT_SETTLE_MS = 30_000
#: How often it measures them while the disk is getting full, in ms.
URGENT_TRIM_MS = 120_000
#: The pause after a failure doubles between these, in ms.
FIRST_RETRY_MS, MAX_RETRY_MS = 60_000, 3_600_000


class BackupKeeper:
    def __init__(
        self,
        config: Config,
        shelf: Shelf,
        node: str,
        ledger: Path,
        transfers: Transfers,
        prepare: Callable[[], Awaitable[None]] | None,
        on_notice: Callable[[Notice], Awaitable[None]],
    ) -> None:
        """`prepare` raises GrampusError if the ledger isn't fit for a backup now."""
        self._config, self._shelf, self._node, self._ledger = config, shelf, node, ledger
        self._transfers, self._prepare, self._pass_on = transfers, prepare, on_notice
        self._blobs, self._clock = transfers.local, transfers.clock
        self._blobs.reclaim = self._delete_older
        self._wake, self._deleting = WakeSignal(), threading.Lock()
        self.report = BackupReport(str(shelf.destination) if config.backups else "")
        #: Set by the owner in a cluster.
        self.member_ids: Callable[[], list[int]] = list
        self._is_requested = False
        #: True if the last backup takes too much space, and no new one will replace it.
        self._is_oversized = False
        #: The present pause after a failure; 0 after a success.
        self._retry_ms = 0
        self._bucket: BucketTarget | None = None
        #: The backups on the data folder's disk, other than the newest.
        self._older: list[str] = []
        #: In ms since boot.
        self._started = self._clock.ticks()
        self._not_before = self._started + min(SETTLE_MS, config.backup_interval)
        self._trim_at = 0
        self._has_run_before = _created(config.data) <= self._clock.now() - SETTLE_MS
        self._looking_since: int | None = None
        #: Why `backup_dir` is unusable, or "".
        self._missing_disk = ""

    def problem(self) -> str:
        since = self._looking_since
        if since is not None and self._clock.ticks() - since >= HANGING_MS:
            return f"{self._shelf.destination} doesn't respond"
        return self._missing_disk or self.report.problem

    def oversized_backup(self) -> str:
        kept = self.report.kept
        return kept[-1].location if self._is_oversized and kept else ""

    def request(self) -> None:
        """Takes a backup as soon as possible, unless backups are off."""
        if self._config.backups:
            self._is_requested = True
            self.report = replace(self.report, is_running=True)
            self._wake.set()

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            self._wake.clear()
            await self.run_once()
            await self._wake.wait_at_most(min(CHECK_S, self._config.backup_interval / 2000))

    async def run_once(self) -> None:
        await self._look()
        if self._is_requested or self._is_due():
            await self._take()
        elif self.report.kept and self._clock.ticks() >= self._trim_at:
            self._trim_at = self._clock.ticks() + TRIM_MS
            try:
                await process.run_job(TrimBackups(self._shelf), self._on_notice)
            except (GrampusError, OSError) as error:
                log.warning("old backups can't be deleted for now: %s", error)
            await self._look()

    def _earliest_start(self) -> int:
        kept, missed = self.report.kept, self._clock.now() - 2 * self._config.backup_interval
        has_missed = kept[-1].taken <= missed if kept else self._has_run_before
        if has_missed and not self._retry_ms:
            return min(self._not_before, self._started + URGENT_SETTLE_MS)
        return self._not_before

    def _is_due(self) -> bool:
        if not self._config.backups or self._clock.ticks() < self._earliest_start():
            return False
        if self._retry_ms or not self.report.kept:
            return True
        newest = self.report.kept[-1]
        is_recent = abs(self._clock.now() - newest.taken) < self._config.backup_interval
        return not (is_recent and newest.location.startswith(self.report.destination))

    async def _take(self) -> None:
        self._is_requested, problem, before = False, "", self.report.kept
        self.report = replace(self.report, is_running=True)
        self._blobs.backups += 1
        try:
            if self._prepare is not None:
                await self._prepare()
            await self._look()
            now, members = self._clock.now(), tuple(self.member_ids())
            job = TakeBackup(self._shelf, str(self._ledger), now, self._bucket, members)
            await process.run_job(job, self._on_notice)
        except (GrampusError, OSError) as error:
            problem = str(error)
            log.warning("the backup didn't succeed: %s", problem)
        except Exception as error:
            problem = log_failure("taking a backup", error)
        finally:
            self._blobs.backups -= 1
        await self._look()
        # An incomplete backup isn't repeated early, or it would soon push out the complete ones.
        if set(self.report.kept) <= set(before):
            longest = min(MAX_RETRY_MS, self._config.backup_interval)
            self._retry_ms = min(2 * self._retry_ms or FIRST_RETRY_MS, longest)
            self._not_before = self._clock.ticks() + self._retry_ms
        else:
            self._retry_ms = 0
            log.info("wrote the backup %s", self.report.kept[-1].location)
        self._trim_at = self._clock.ticks() + TRIM_MS
        self.report = replace(self.report, is_running=self._is_requested, problem=problem)

    async def _on_notice(self, notice: Notice) -> None:
        if not isinstance(notice, Usage):
            await self._pass_on(notice)
            return
        self._blobs.reclaimable = notice.reclaimable
        if not self._config.backups:
            self._is_oversized = notice.is_bloated
        elif notice.is_bloated and not self.report.is_running:
            self.request()

    async def _look(self) -> None:
        """Finds out where backups go, and which ones exist."""
        config, shelf = self._config, self._shelf
        setting, destination = await self._transfers.query(read_setting), str(shelf.destination)
        self._bucket = None
        if setting is not None and setting.active and not shelf.named:
            prefix = f"{self._transfers.history}/{FOLDER}"
            self._bucket = BucketTarget(setting.url, str(config.bucket_file), prefix, self._node)
            destination = f"{setting.url}/{prefix}"
        self._looking_since = self._clock.ticks()
        kept = await asyncio.to_thread(shelf.backups)
        if config.backups:
            await asyncio.to_thread(mark, shelf)
            self._missing_disk = await asyncio.to_thread(explain_missing_disk, shelf)
        older = [each.location for each in kept[:-1]]
        self._older = await asyncio.to_thread(lambda: list(filter(shelf.shares_disk, older)))
        is_elsewhere = config.backups and bool(shelf.named or self._bucket)
        leaves = is_elsewhere and await asyncio.to_thread(leaves_machine, destination)
        self._looking_since = None
        self.report = replace(
            self.report,
            destination=destination if config.backups else "",
            leaves_machine=leaves,
            kept=tuple(kept),
        )

    def yield_room(self) -> None:
        """Deletes the older backups if the disk is getting full. It blocks. A snapshot for a user
        or for another server needs room for a copy of the ledger."""
        with suppress(OSError):
            if Disk.of(self._shelf.data).spare < self._ledger.stat().st_size:
                self._trim_at = min(self._trim_at, self._clock.ticks() + URGENT_TRIM_MS)
                self._delete_older()

    def _delete_older(self) -> None:
        with self._deleting:
            older, self._older, self._blobs.reclaimable = self._older, [], 0
            for location in older:
                log.warning("deleting the backup %s, because the disk is getting full", location)
                delete_backup(location)


def _created(data: Path) -> int:
    """Returns when the node got its identity, in ms since the epoch."""
    with suppress(OSError):
        return int((data / "node.toml").stat().st_mtime * 1000)
    return 0
