"""Raises an alert when a worker has been unable to run tasks for a while.

Only the leader knows of such trouble, so each new leader reports the workers that still have it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence

from grampus.clock import Clock
from grampus.domain.cluster.worker_trouble import STOPPING
from grampus.ledger.alerts.commands import ReportWorkerTrouble
from grampus.ledger.apply_versions import TROUBLE_ALERT_VERSION
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.protocol import Load
from grampus.scheduler.proposing import propose_or_refuse

INTERVAL_S = 5.0
#: Shorter trouble isn't reported, because the worker has repaired itself. In ms.
REPORT_AFTER_MS = 45_000
#: A worker is reported again only after it has been well for so many ms.
QUIET_MS = 3_600_000


class TroubleAlertDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(
        self,
        proposer: Proposer,
        reads: RunReaders,
        clock: Clock,
        loads: Callable[[], Mapping[int, Load | None]],
    ) -> None:
        """`loads` returns the last report of each connected worker, by session."""
        self._proposer, self._reads, self._clock, self._loads = proposer, reads, clock, loads
        #: Since when each session has had trouble.
        self._since: dict[int, int] = {}
        #: When each reported worker last had trouble, by name: a new warden has a new session.
        self._reported: dict[str, int] = {}
        self._is_stopped = False

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        """Does nothing: the ledger does not know of a worker's trouble."""

    def stop(self) -> None:
        self._is_stopped = True

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped."""
        while not self._is_stopped:
            await self.check(epoch)
            await asyncio.sleep(INTERVAL_S)

    async def check(self, epoch: int) -> None:
        now = self._clock.ticks()
        troubles = {
            session: load.trouble
            for session, load in self._loads().items()
            if load is not None and load.trouble not in ("", STOPPING)
        }
        self._since = {session: self._since.get(session, now) for session in troubles}
        self._reported = {name: at for name, at in self._reported.items() if now - at < QUIET_MS}
        for session, trouble in troubles.items():
            if now - self._since[session] < REPORT_AFTER_MS:
                continue
            if (name := await self._reads.query_with_retries(_reportable_name, session)) is None:
                continue
            if name not in self._reported:
                command = ReportWorkerTrouble(self._clock.now(), epoch, session, trouble)
                (answer,) = await propose_or_refuse(self._proposer, [command], INTERVAL_S)
                if isinstance(answer, Refusal):
                    continue
            self._reported[name] = now


def _reportable_name(queries: RunQueries, session: int) -> str | None:
    if not queries.has_version(TROUBLE_ALERT_VERSION):
        return None
    name: str | None = queries.database.value("SELECT name FROM session WHERE id = ?", (session,))
    return name
