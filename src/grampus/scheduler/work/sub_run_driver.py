"""Passes pauses, resumptions and cancellations of a run on to its sub-runs, and ends sub-runs whose
task has reached its timeout.

All state is in the ledger, so a new leader continues where the last one stopped.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence

from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.events import (
    RunCancelling,
    RunPaused,
    RunResumed,
    SubRunUnwanted,
    TaskBegun,
    TaskCancelling,
)
from grampus.ledger.runs.flow_commands import ExpireSubRun, PassToSubRuns
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.sub_runs import due_sub_runs, passing_runs
from grampus.scheduler.proposing import propose_as_leader
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.wake_signal import WakeSignal

log = logging.getLogger("grampus.master")

#: Maximum time between two readings of the wall clock, in seconds, because it may jump.
MAX_SLEEP_S = 1.0
#: Pause before a refused command is proposed again, in seconds.
RETRY_S = 0.5


class SubRunDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(self, proposer: Proposer, reads: RunReaders, clock: TrustedClock) -> None:
        self._proposer = proposer
        self._reads = reads
        self._clock = clock
        self._changed = WakeSignal()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        changes = (RunCancelling, RunPaused, RunResumed, SubRunUnwanted, TaskBegun, TaskCancelling)
        if any(isinstance(event, changes) for event in events):
            self._changed.set()

    def stop(self) -> None:
        self._changed.stop()

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped. Raises LeadershipLost."""
        while not self._changed.stopped:
            self._changed.clear()
            passing, due = await self._reads.query_with_retries(_read)
            commands: list[PassToSubRuns | ExpireSubRun] = []
            now = self._clock.now()
            commands += [PassToSubRuns(now, epoch, run) for run in passing]
            if self._clock.is_trusted():
                commands += [
                    ExpireSubRun(now, epoch, run, index) for run, index, at in due if at <= now
                ]
            if not commands:
                await self._sleep(due[0][2] if due else None)
                continue
            refused = await propose_as_leader(self._proposer, commands, RETRY_S)
            if refused:
                log.info("sub-runs follow later: %s", refused[0].reason)
                await asyncio.sleep(RETRY_S)

    async def _sleep(self, wake_at: int | None) -> None:
        """Returns when something has changed, or at the wall time `wake_at` in ms."""
        while not self._changed.is_set():
            delay = None
            if wake_at is not None:
                left = (wake_at - self._clock.now()) / 1000
                if left <= 0 and self._clock.is_trusted():
                    return
                delay = min(left, MAX_SLEEP_S) if left > 0 else MAX_SLEEP_S
            await self._changed.wait_at_most(delay)


def _read(queries: RunQueries) -> tuple[list[str], list[tuple[str, int, int]]]:
    return passing_runs(queries.database), due_sub_runs(queries.database)
