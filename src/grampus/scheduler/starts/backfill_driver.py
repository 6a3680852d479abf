"""Starts the runs of backfills and repairs on the leader.

It checks all running backfills after each change of a backfill, and once a second, because other
runs of their workflows may have ended.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from grampus.clock import Clock
from grampus.ledger.backfills.events import BackfillChanged
from grampus.ledger.backfills.queries import running_backfills
from grampus.ledger.commands import Command
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.events import TaskWork, WorkflowApplied
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.proposing import propose_as_leader
from grampus.scheduler.starts.backfill_planner import BackfillPlanner
from grampus.scheduler.starts.repair_planner import RepairPlanner
from grampus.scheduler.wake_signal import WakeSignal

#: Time between two checks in seconds, while a backfill runs and while none does.
INTERVAL_S, IDLE_S = 1.0, 60.0
#: Pause before the next proposal when the log accepts nothing, in seconds.
BUSY_RETRY_S = 0.5
_SLOW_S, _MAX_PAUSE_S = 0.2, 2.0


def _may_free_place(event: object) -> bool:
    return isinstance(event, TaskWork) and event.work == "wait"


class BackfillDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(self, proposer: Proposer, reads: RunReaders, clock: Clock) -> None:
        self._proposer = proposer
        self._reads = reads
        self._clock = clock
        self._planner = BackfillPlanner()
        self._repairs = RepairPlanner()
        self._wake = WakeSignal()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        if any(
            isinstance(event, BackfillChanged | WorkflowApplied) or _may_free_place(event)
            for event in events
        ):
            self._wake.set()

    def stop(self) -> None:
        self._wake.stop()

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped. Raises LeadershipLost."""
        while not self._wake.stopped:
            self._wake.clear()
            running = await self._reads.query_with_retries(running_backfills)
            self._planner.forget_others(running)
            # The list makes `any` start all of them. A generator would end at the first success.
            has_started = any([await self._start(epoch, id) for id in running])
            if not (await self._repair(epoch) or has_started):
                is_busy = running or self._repairs.is_needed
                await self._wake.wait_at_most(INTERVAL_S if is_busy else IDLE_S)

    async def _repair(self, epoch: int) -> bool:
        """Does the same as `_start` for all repairs."""
        began, plan = self._clock.ticks(), self._repairs.next_commands
        commands = await self._reads.query_with_retries(plan, self._clock.now(), epoch)
        took_s = (self._clock.ticks() - began) / 1000
        has_started = await self._propose(commands)
        if took_s > _SLOW_S:  # Very many dates are unfinished. Leave half of the time to others.
            await asyncio.sleep(min(took_s, _MAX_PAUSE_S))
        return has_started

    async def _start(self, epoch: int, id: str) -> bool:
        """Starts the runs of one backfill that can start now. Returns False if there are none."""
        commands = await self._reads.query_with_retries(
            self._planner.next_commands, self._clock.now(), epoch, id
        )
        return await self._propose(commands)

    async def _propose(self, commands: Sequence[Command]) -> bool:
        if not commands or self._wake.stopped:
            return False
        refusals = await propose_as_leader(self._proposer, commands, BUSY_RETRY_S)
        return len(refusals) < len(commands)
