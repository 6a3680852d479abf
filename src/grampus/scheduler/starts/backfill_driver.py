"""Starts the runs of backfills on the leader.

It checks all running backfills after each change of a backfill, and once a second, because other
runs of their workflows may have ended.
"""

from __future__ import annotations

from collections.abc import Sequence

from grampus.clock import Clock
from grampus.ledger.backfills.events import BackfillChanged
from grampus.ledger.backfills.queries import running_backfills
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.events import TaskWork
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.proposing import propose_as_leader
from grampus.scheduler.starts.backfill_planner import BackfillPlanner
from grampus.scheduler.wake_signal import WakeSignal

#: Time between two checks in seconds, while a backfill runs and while none does.
INTERVAL_S, IDLE_S = 1.0, 60.0
#: Pause before the next proposal when the log accepts nothing, in seconds.
BUSY_RETRY_S = 0.5


def _may_free_place(event: object) -> bool:
    return isinstance(event, TaskWork) and event.work == "wait"


class BackfillDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(self, proposer: Proposer, reads: RunReaders, clock: Clock) -> None:
        self._proposer = proposer
        self._reads = reads
        self._clock = clock
        self._planner = BackfillPlanner()
        self._wake = WakeSignal()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        if any(isinstance(event, BackfillChanged) or _may_free_place(event) for event in events):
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
            if not has_started:
                await self._wake.wait_at_most(INTERVAL_S if running else IDLE_S)

    async def _start(self, epoch: int, id: str) -> bool:
        """Starts the runs of one backfill that can start now. Returns False if there are none."""
        commands = await self._reads.query_with_retries(
            self._planner.next_commands, self._clock.now(), epoch, id
        )
        if not commands or self._wake.stopped:
            return False
        refusals = await propose_as_leader(self._proposer, commands, BUSY_RETRY_S)
        return len(refusals) < len(commands)
