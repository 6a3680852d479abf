"""Ends the replicas of services that have finished their open requests."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress

from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.events import EndpointChanged, ServiceChanged
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.services.commands import RetireReplica
from grampus.ledger.services.queries.requests import list_retiring
from grampus.scheduler.core.retiring import Retirements
from grampus.scheduler.proposing import propose_or_refuse
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.wake_signal import WakeSignal

#: Time between two decisions, in seconds. An update waits for each of its replicas.
INTERVAL_S = 0.1
#: The same while only standbys are left, which can stay for hours.
STANDBY_INTERVAL_S = 2.0


class RetiringDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(
        self,
        proposer: Proposer,
        reads: RunReaders,
        clock: TrustedClock,
        retirements: Retirements,
        servers: Callable[[], Sequence[str]],
    ) -> None:
        self._proposer = proposer
        self._reads = reads
        self._clock = clock
        self._retirements = retirements
        self._servers = servers
        self._changed = WakeSignal()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        if any(isinstance(event, (ServiceChanged, EndpointChanged)) for event in events):
            self._changed.set()

    def stop(self) -> None:
        """Ends no more replicas."""
        self._changed.stop()

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped."""
        self._retirements.clear()
        while not self._changed.stopped:
            self._changed.clear()
            retiring = await self._reads.query_with_retries(list_retiring)
            now, at = self._clock.ticks(), self._clock.now()
            if ending := self._retirements.decide(now, at, retiring, self._servers()):
                commands = [
                    RetireReplica(at, each.service, each.run, each.since) for each in ending
                ]
                # After a refusal, the next read shows what has changed.
                await propose_or_refuse(self._proposer, commands, INTERVAL_S)
            if any(not each.is_standby for each in retiring):
                await asyncio.sleep(INTERVAL_S)
                continue
            with suppress(TimeoutError):
                async with asyncio.timeout(STANDBY_INTERVAL_S if retiring else None):
                    await self._changed.wait()
