"""Constructs and runs a server's backups and its scrub, and reports on them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

from grampus.config import Config
from grampus.domain.health.condition import Condition
from grampus.domain.health.crowding import Usage, judge_usage
from grampus.domain.health.damage import judge_backup, judge_damage, judge_scrub
from grampus.domain.health.settings import judge_look_ups, judge_settings
from grampus.domain.health.upkeep import BACKUP, SCRUB, UpkeepReport
from grampus.server.backups.shelf import Shelf
from grampus.server.bucket.transfers import Transfers
from grampus.server.upkeep.backups.keeper import BackupKeeper
from grampus.server.upkeep.jobs import Position, Scrub
from grampus.server.upkeep.repairs import Repairs
from grampus.server.upkeep.scrubber import Scrubber
from grampus.storage.data_folder import read_identity
from grampus.storage.generation import Generation
from grampus.system.side_work import keep_running

#: Seconds between two looks at the free space and at the notes of damage.
WATCH_S = 5.0


class Upkeep:
    def __init__(
        self,
        config: Config,
        cluster: str,
        node: str,
        transfers: Transfers,
        *,
        fetch: Callable[[str], Awaitable[bool]],
        drop_damaged_logs: Callable[[], Awaitable[None]],
        prepare_backup: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._name, self._clock = config.name, transfers.clock
        self._misplaced = config.misplaced
        #: A server of a cluster replaces this.
        self.look_up_trouble: Callable[[], str] = str
        #: Is replaced once the API is open.
        self.watches: Callable[[], Usage] = lambda: Usage("watches", 1, {}, 0)
        owner = read_identity(config.data).bucket_folder(node)
        shelf, generation = Shelf.of(config, cluster, owner), Generation.current(config.data)
        ledger = Path(generation.ledger, "ledger.db")
        self.repairs = Repairs(
            shelf, transfers, fetch, drop_damaged_logs, lambda: self.backups.request()
        )
        self.backups: BackupKeeper = BackupKeeper(
            config, shelf, owner, ledger, transfers, prepare_backup, self.repairs.on_notice
        )
        logs = str(generation.log), str(config.log_folder(node))
        self.scrubber = Scrubber(
            Scrub(shelf, str(ledger), *logs, Position()), self._clock, self.repairs.on_notice
        )

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(keep_running("taking backups", self.backups.run))
            group.create_task(keep_running("scrubbing", self.scrubber.run))
            group.create_task(keep_running("following up on damage", self._watch))

    async def _watch(self) -> None:
        while True:
            await asyncio.sleep(WATCH_S)
            await asyncio.to_thread(self.backups.yield_room)
            await self.repairs.follow_up()

    def report(self, start: str = "") -> UpkeepReport:
        """First starts the job `start`, if that names one. It answers from memory."""
        if start == BACKUP:
            self.backups.request()
        elif start == SCRUB:
            self.scrubber.request()
        return UpkeepReport(self.backups.report, self.scrubber.report, self.conditions())

    def reports(self) -> dict[str, UpkeepReport | None]:
        """Implements `Backend.upkeep` for a single node."""
        return {self._name: self.report()}

    async def ask(self, start: str) -> dict[str, UpkeepReport | None]:
        """Implements `Backend.ask_upkeep` for a single node."""
        return {self._name: self.report(start)}

    def conditions(self) -> tuple[Condition, ...]:
        now, scrub = self._clock.now(), self.scrubber.report
        running_ms = now - (scrub.began or now) if scrub.is_running else 0
        return (
            *judge_damage("server", self._name, self.repairs.notes, now),
            *judge_backup(self._name, self.backups.problem(), self.backups.oversized_backup()),
            *judge_scrub(self._name, running_ms, scrub.problem),
            *judge_settings(self._name, self._misplaced),
            *judge_look_ups(self._name, self.look_up_trouble()),
            *judge_usage(self.watches(), self._name),
        )
