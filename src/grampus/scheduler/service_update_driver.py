"""Judges services by their requests: the steps of updates, probations, and callers' errors.

The present step is stored in the ledger. Counts of requests are only in memory, so a new leader
begins to count again in the middle of a step.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import NamedTuple

from grampus.ledger.commands import Command
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.events import ServiceChanged
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.services.queries.requests import list_probations, list_watched
from grampus.ledger.services.queries.services import list_updates
from grampus.ledger.services.queries.views import Probation, UpdateInStep, WatchedService
from grampus.scheduler.core.service_update import decide_all, judge_probations
from grampus.scheduler.core.traffic import TrafficCounts
from grampus.scheduler.proposing import propose_or_refuse
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.wake_signal import WakeSignal

log = logging.getLogger("grampus.master")

#: Time between two checks of the updates, in seconds. A version with too many errors is rejected at
#: the next check.
INTERVAL_S = 1.0


class _Judged(NamedTuple):
    updates: list[UpdateInStep]
    probations: list[Probation]
    services: list[WatchedService]


def _read(queries: RunQueries) -> _Judged:
    return _Judged(list_updates(queries), list_probations(queries), list_watched(queries))


class ServiceUpdateDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(
        self, proposer: Proposer, reads: RunReaders, clock: TrustedClock, counts: TrafficCounts
    ) -> None:
        self._proposer = proposer
        self._reads = reads
        self._clock = clock
        self._counts = counts
        self._changed = WakeSignal()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        if any(isinstance(event, ServiceChanged) for event in events):
            self._changed.set()

    def stop(self) -> None:
        """Begins no more steps."""
        self._changed.stop()

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped."""
        self._counts.clear()
        while not self._changed.stopped:
            self._changed.clear()
            judged = await self._reads.query_with_retries(_read)
            if commands := self._decide(judged):
                for answer in await propose_or_refuse(self._proposer, commands, INTERVAL_S):
                    if isinstance(answer, Refusal):
                        # The next read of the ledger shows what has changed.
                        log.info("a service was not changed: %s", answer.reason)
            if any(judged):
                await asyncio.sleep(INTERVAL_S)
            else:
                await self._changed.wait()

    def _decide(self, judged: _Judged) -> list[Command]:
        counts, at = self._counts, self._clock.now()
        commands: list[Command] = []
        commands += decide_all(judged.updates, counts, at, self._clock.is_trusted())
        commands += counts.errors.decide(self._clock.ticks(), at, judged.services)
        commands += judge_probations(judged.probations, counts, at)
        return commands
