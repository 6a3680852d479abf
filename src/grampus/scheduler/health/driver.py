"""Asks the rules every few seconds while this server leads, and records what has changed."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence

from grampus.clock import Clock
from grampus.domain.health.tracker import Key, Record, Tracker, key_of
from grampus.ledger.health.commands import RecordConditions
from grampus.ledger.health.queries import read_records, read_silenced
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.health.board import HealthBoard
from grampus.scheduler.health.storage_watch import StorageWatch
from grampus.scheduler.health.survey import Survey
from grampus.scheduler.proposing import propose_as_leader
from grampus.scheduler.workers.connections import WorkerConnections

log = logging.getLogger("grampus.health")

INTERVAL_S = 5.0


class HealthDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(
        self,
        proposer: Proposer,
        reads: RunReaders,
        clock: Clock,
        workers: WorkerConnections,
        board: HealthBoard,
        delay: int,
        storage: StorageWatch | None = None,
    ) -> None:
        """`delay` is the setting `alert_delay`, in ms."""
        self._proposer, self._query, self._clock = proposer, reads.query_with_retries, clock
        self._board, self._delay, self._storage = board, delay, storage
        self._survey = Survey(reads, clock, workers)
        #: What the ledger has once `_pending` is committed.
        self._recorded: dict[Key, Record] = {}
        self._pending: RecordConditions | None = None
        self._is_stopped = False

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        self._survey.on_commit(events)

    def stop(self) -> None:
        self._is_stopped = True

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped."""
        records = await self._query(read_records)
        tracker = Tracker(records, self._delay, self._clock.now(), self._clock.ticks())
        self._recorded = tracker.records()
        try:
            while not self._is_stopped:
                await self._observe(tracker)
                if tracker.records() or self._recorded or self._pending:
                    await self._record(tracker, epoch)
                await asyncio.sleep(INTERVAL_S)
        finally:
            self._board.decided = None

    async def _observe(self, tracker: Tracker) -> None:
        before = {key_of(each): each for each in tracker.conditions()}
        found = await self._survey.find(list(before.values()))
        found += [each for source in self._board.sources for each in source()]
        if self._storage is not None:
            found = await self._storage.complete(found)
        tracker.observe(self._clock.now(), self._clock.ticks(), found)
        self._board.decided = tracker.conditions()
        for each in self._board.decided:
            if before.pop(key_of(each), None) is None:
                log.info("%s began: %s", each.kind, each.cause)
        for each in before.values():
            log.info("%s ended: %s", each.kind, each.cause)

    async def _record(self, tracker: Tracker, epoch: int) -> None:
        self._pending = self._pending or await self._next_command(tracker, epoch)
        if self._pending and not await propose_as_leader(self._proposer, [self._pending], 0):
            self._pending = None

    async def _next_command(self, tracker: Tracker, epoch: int) -> RecordConditions | None:
        now = self._clock.now()
        # Alerts wait for a rule, or for the end of a mute.
        notices = tracker.take_notices(await self._query(read_silenced, now))
        before, after = self._recorded, tracker.records()
        if before == after:
            return None
        self._recorded = after
        changed = tuple(record for key, record in after.items() if record != before.get(key))
        forgotten = tuple(key for key in before if key not in after)
        return RecordConditions(now, epoch, changed, forgotten, tuple(notices))
