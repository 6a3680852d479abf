"""Ends the interpreters and terminals of users who were disabled or are no longer authors, and
those whose worker has been unreachable for too long."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from grampus.clock import Clock
from grampus.domain.access.roles import Role, role_on
from grampus.domain.workbench import InterpreterState
from grampus.ledger.access.events import AccessChanged
from grampus.ledger.access.queries import has_users
from grampus.ledger.access.rows import grants_of
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import CancelRun
from grampus.ledger.runs.events import WorkerMarkedSilent, WorkerRegisteredAgain
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.services.queries.interpreters import list_interpreters
from grampus.scheduler.proposing import propose_or_refuse

#: Seconds between two checks while no rights change, which repeat what has failed.
INTERVAL_S = 30.0
_CHANGES = (AccessChanged, WorkerMarkedSilent, WorkerRegisteredAgain)


def find_orphans(queries: RunQueries) -> list[str]:
    """Returns the runs of the interpreters whose owners may not run cells."""
    if not has_users(queries):
        return []
    return [
        each.run
        for each in list_interpreters(queries)
        if each.state is not InterpreterState.STOPPING
        and role_on(grants_of(queries.database, each.setup.person), None)
        not in (Role.AUTHOR, Role.ADMIN)
    ]


def find_unreachable(queries: RunQueries) -> list[str]:
    views = list_interpreters(queries)
    return [each.run for each in views if each.state is InterpreterState.UNREACHABLE]


class OrphanedInterpreters:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(self, proposer: Proposer, reads: RunReaders, clock: Clock, timeout: int) -> None:
        """`timeout` is the setting `lost_kernel_timeout`, in ms."""
        self._timeout = timeout
        #: Since when this leader has seen each run unreachable, as time since boot. A wall clock
        #: that jumps must not cost anybody their variables.
        self._unreachable: dict[str, int] = {}
        self._proposer = proposer
        self._reads = reads
        self._clock = clock
        self._changed = asyncio.Event()
        self._stopping = False

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        if any(isinstance(event, _CHANGES) for event in events):
            self._changed.set()

    def stop(self) -> None:
        self._stopping = True
        self._changed.set()

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped."""
        self._unreachable = {}
        while not self._stopping:
            self._changed.clear()
            for run in await self._reads.query_with_retries(find_orphans):
                command = CancelRun(self._clock.now(), run, "system")
                await propose_or_refuse(self._proposer, [command], INTERVAL_S)
            pause = await self._end_lost()
            with suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._changed.wait()

    async def _end_lost(self) -> float:
        """Returns the seconds until the next check."""
        runs = await self._reads.query_with_retries(find_unreachable)
        now, pause = self._clock.ticks(), INTERVAL_S
        self._unreachable = {run: self._unreachable.get(run, now) for run in runs}
        for run, since in self._unreachable.items():
            if (left := since + self._timeout - now) > 0:
                pause = min(pause, left / 1000)
            else:
                command = CancelRun(self._clock.now(), run, "lost_kernel_timeout")
                await propose_or_refuse(self._proposer, [command], INTERVAL_S)
        return pause
