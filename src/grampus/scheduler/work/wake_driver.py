"""Ends the timers of suspended dynamic runs, which wakes them. It runs on the leader."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from grampus.ledger.calls.commands import EndTimers
from grampus.ledger.calls.places import next_wake
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.events import DriverSuspended
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.proposing import propose_as_leader
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.wake_signal import WakeSignal

#: Maximum time between two readings of the wall clock, in seconds, because it may jump.
MAX_SLEEP_S = 30.0
#: How long to wait before the next proposal when the log accepts nothing, in seconds.
BUSY_RETRY_S = 1.0


class WakeDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(self, proposer: Proposer, reads: RunReaders, clock: TrustedClock) -> None:
        self._proposer, self._reads, self._clock = proposer, reads, clock
        self._changed = WakeSignal()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        if any(isinstance(event, DriverSuspended) for event in events):
            self._changed.set()

    def stop(self) -> None:
        self._changed.stop()

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped. Raises LeadershipLost."""
        while not self._changed.stopped:
            self._changed.clear()
            due, now = await self._reads.query_with_retries(next_wake), self._clock.now()
            if due is None:
                await self._changed.wait()
            elif due > now:
                await self._changed.wait_at_most(min((due - now) / 1000, MAX_SLEEP_S))
            elif await propose_as_leader(self._proposer, [EndTimers(now)], BUSY_RETRY_S):
                await asyncio.sleep(BUSY_RETRY_S)
