"""Starts the runs of schedules that follow the success of other workflows.

The ledger has the successes that a schedule has not handled yet. It refuses a repeated command,
even if another leader has proposed the first one.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import zoneinfo
from collections.abc import Sequence

from grampus.clock import Clock
from grampus.ledger.following.commands import FireFollower
from grampus.ledger.following.queries import (
    plan_follower,
    read_windows,
    waiting_followers,
)
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.events import EventsReady
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.succeeded_ticks.events import DataWritten
from grampus.ledger.windows.commands import WithWindows, with_window
from grampus.scheduler.core.starts.following import follow
from grampus.scheduler.proposing import propose_as_leader
from grampus.scheduler.starts.tick_calendar import has_time_zone, resolve_window
from grampus.scheduler.wake_signal import WakeSignal

log = logging.getLogger("grampus.master")

#: Maximum number of successes that are handled together for one schedule.
BATCH = 50
#: Pause in seconds before a run that could not start is tried again. The usual cause is that too
#: many runs wait.
RETRY_S = 1.0
#: Maximum time between two reads of the ledger while no workflow succeeds, in seconds.
IDLE_S = 60.0


class FollowerDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(self, proposer: Proposer, reads: RunReaders, clock: Clock) -> None:
        self._proposer = proposer
        self._reads = reads
        self._clock = clock
        self._wake = WakeSignal()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        if any(map(_may_start_follower, events)):
            self._wake.set()

    def stop(self) -> None:
        self._wake.stop()

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped. Raises LeadershipLost."""
        while not self._wake.stopped:
            self._wake.clear()
            waiting = await self._reads.query_with_retries(waiting_followers)
            held = False
            for schedule in waiting:
                held = not await self._start(epoch, schedule) or held
            if held:
                await asyncio.sleep(RETRY_S)
            elif not waiting:
                await self._wake.wait_at_most(IDLE_S)

    async def _start(self, epoch: int, schedule: str) -> bool:
        """Proposes the next runs of one schedule. Returns False if some of them have to wait."""
        now = self._clock.now()
        commands = await self._reads.query_with_retries(next_commands, now, epoch, schedule)
        if not commands or self._wake.stopped:
            return False
        return not await propose_as_leader(self._proposer, commands, RETRY_S)


def _may_start_follower(event: object) -> bool:
    return isinstance(event, EventsReady) or (isinstance(event, DataWritten) and event.follows)


def next_commands(
    queries: RunQueries, now: int, epoch: int, schedule: str
) -> list[FireFollower | WithWindows]:
    """Returns the commands for the oldest successes that a schedule has not handled yet."""
    view = queries.schedule(schedule)
    if view is None or not has_time_zone(view.schedule.tz):
        return []
    try:
        plan = plan_follower(queries, schedule, BATCH)
    except zoneinfo.ZoneInfoNotFoundError as error:
        _log_time_zone(schedule, str(error))
        return []
    if plan is None:
        return []
    windows = read_windows(queries, plan)
    if not all(has_time_zone(window.tz) for window in windows.values()):
        return []
    params, definition = plan.view.params, plan.view.schedule
    commands = follow(
        now, epoch, plan, lambda step: resolve_window(params, definition, windows[step])
    )
    known = {(step.revision, step.tick): window for step, window in windows.items()}
    return [
        with_window(each, window) if (window := known.get((each.revision, each.tick))) else each
        for each in commands
    ]


@functools.lru_cache(maxsize=1024)
def _log_time_zone(schedule: str, reason: str) -> None:
    """Logs once that a schedule waits for another leader."""
    log.error(
        "%s waits, because a workflow before it has an unknown time zone: %s", schedule, reason
    )
