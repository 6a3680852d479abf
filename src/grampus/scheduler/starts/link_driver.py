"""Completes links on the leader: the periods of followers, and the runs from before an upgrade."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from grampus.clock import Clock
from grampus.ledger.earlier_links.filling import fill_links
from grampus.ledger.links.commands import CloseLink, FillLinks
from grampus.ledger.links.leader_work import close_periods
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.succeeded_ticks.run_links import LinkOpened
from grampus.scheduler.proposing import propose_as_leader
from grampus.scheduler.wake_signal import WakeSignal

#: Time between two checks in seconds.
IDLE_S = 60.0
#: Pause between two proposals in seconds, which leaves most of the log's time to other work.
PAUSE_S = 0.05
BUSY_RETRY_S = 1.0


def next_commands(queries: RunQueries, now: int) -> list[CloseLink | FillLinks]:
    with queries.database.transaction():
        return [*close_periods(queries, now), *fill_links(queries, now)]


class LinkDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(self, proposer: Proposer, reads: RunReaders, clock: Clock) -> None:
        self._proposer = proposer
        self._reads = reads
        self._clock = clock
        self._wake = WakeSignal()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        if any(isinstance(event, LinkOpened) for event in events):
            self._wake.set()

    def stop(self) -> None:
        self._wake.stop()

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped. Its commands can be repeated by any leader."""
        while not self._wake.stopped:
            self._wake.clear()
            commands = await self._reads.query_with_retries(next_commands, self._clock.now())
            if commands:
                await propose_as_leader(self._proposer, commands, BUSY_RETRY_S)
                await asyncio.sleep(PAUSE_S)
            else:
                await self._wake.wait_at_most(IDLE_S)
