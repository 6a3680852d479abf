"""Ends the waits that need no attempt on a worker: waits until a time, waits for other
workflows or their data, and approvals that expire. It runs on the leader."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import msgspec

from grampus.domain.definition.until import until_time
from grampus.domain.scalars.duration import format_duration
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.templates.references import ITEM, TemplateError
from grampus.domain.templates.template import render_simple, tick_scope
from grampus.domain.workflow import Approve
from grampus.errors import InvalidInput
from grampus.ledger.links.commands import LinkWait
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.events import TaskWork
from grampus.ledger.runs.flow_commands import DecideWaits, WaitDecision
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.work.waits import OpenWait, wait_times, waits_for_workflows
from grampus.scheduler.core.starts.awaited import AwaitedTicks, WaitKey
from grampus.scheduler.proposing import propose_as_leader
from grampus.scheduler.starts.tick_calendar import has_time_zone
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.wake_signal import WakeSignal
from grampus.scheduler.work.awaited_waits import UNKNOWN_TIME_ZONE, look_at_workflows

#: Maximum number of waits that one command decides.
MAX_WAITS = 100
#: Maximum time between two readings of the wall clock, in seconds, because it may jump.
MAX_SLEEP_S = 30.0
#: How long to wait before the next proposal when the log accepts nothing, in seconds.
BUSY_RETRY_S = 1.0
#: Time in ms after which all waits for other workflows are checked again, even without an event.
ALL_AGAIN_MS = 600_000
#: Time in ms after which a wait is checked again if the leader does not know its time zone.
TIME_ZONE_RETRY_MS = 60_000


class WaitDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(self, proposer: Proposer, reads: RunReaders, clock: TrustedClock) -> None:
        self._proposer = proposer
        self._reads = reads
        self._clock = clock
        self._awaited = AwaitedTicks()
        self._changed = WakeSignal()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        is_new = any(isinstance(event, TaskWork) and event.work == "wait" for event in events)
        if self._awaited.on_events(events) or is_new:
            self._changed.set()

    def stop(self) -> None:
        self._changed.stop()

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped. Raises LeadershipLost."""
        all_again_at = timer_at = 0
        while not self._changed.stopped:
            self._changed.clear()
            now, left = self._clock.now(), MAX_SLEEP_S
            if self._clock.ticks() >= all_again_at:
                # The first time, this covers the events before this leadership.
                self._awaited.look_again(await self._reads.query_with_retries(waits_for_workflows))
                all_again_at = self._clock.ticks() + ALL_AGAIN_MS
            if self._clock.ticks() >= timer_at:
                self._awaited.on_timer()
                timer_at = self._clock.ticks() + round(MAX_SLEEP_S * 1000)
            times = await self._reads.query_with_retries(wait_times, now, MAX_WAITS)
            is_due = bool(times.due) or self._awaited.has_changed()
            if is_due:
                is_trusted = self._clock.is_trusted()
                await self._decide(epoch, times.due, now, is_trusted)
                if is_trusted:
                    continue
                left = BUSY_RETRY_S  # Some waits may still be due.
            elif times.next_due is not None:
                left = min(left, (times.next_due - now) / 1000)
            await self._changed.wait_at_most(left)

    async def _decide(
        self, epoch: int, due: Sequence[OpenWait], now: int, is_trusted: bool
    ) -> None:
        """Checks the waits in `due`, and those for workflows with new events, and proposes the
        decisions. While the clock is not trusted, only those that do not depend on it."""
        decisions = [look(wait, now) for wait in due if is_trusted and not wait.is_for_workflows]
        again = self._awaited.begin_look(MAX_WAITS)
        keys = [(wait.run, wait.index, wait.opened) for wait in due if wait.is_for_workflows]
        keys, held = list(dict.fromkeys([*keys, *again])), list[WaitKey]()
        links = list[LinkWait]()
        for found in await self._reads.query_with_retries(look_at_workflows, keys, now):
            decision = found.decision
            key = (decision.run, decision.index, decision.opened)
            if not is_trusted and decision.outcome == "expire":
                held.append(key)
            elif found.is_new:
                decisions.append(decision)
                links += filter(None, [found.link])
            self._awaited.watch(key, found.workflow, found.run, *found.others)
        self._awaited.end_look()
        # They are not watched, and are no longer due if the clock is set back.
        self._awaited.look_again(held)
        if not decisions or self._changed.stopped:
            return
        command = DecideWaits(now, epoch, tuple(decisions))
        if await propose_as_leader(self._proposer, [*links, command], BUSY_RETRY_S):
            self._awaited.look_again(keys)
            await asyncio.sleep(BUSY_RETRY_S)


def look(wait: OpenWait, now: int) -> WaitDecision:
    """Decides whether a wait until a time is over, and if not, when it is checked again."""
    key = (wait.run, wait.index, wait.opened)
    if isinstance(approve := wait.task.action, Approve):  # It is due only when it has expired.
        return WaitDecision(
            *key, "fail", f"nobody answered within {format_duration(approve.expires)}"
        )
    gives_up = None if wait.task.timeout is None else wait.since + wait.task.timeout
    if not has_time_zone(wait.tz):
        if gives_up is not None and gives_up <= now:
            return WaitDecision(*key, "expire", UNKNOWN_TIME_ZONE)
        return WaitDecision(*key, "later", UNKNOWN_TIME_ZONE, now + TIME_ZONE_RETRY_MS)
    try:
        text = render_simple(wait.wait.until or "", _scope(wait), quote=False)
        until = until_time(text, wait.tick, wait.tz)
    except (TemplateError, InvalidInput) as error:
        return WaitDecision(*key, "fail", storable_reason(f"until: {error}"))
    if until <= now:
        return WaitDecision(*key, "done")
    if gives_up is not None and gives_up <= now:
        return WaitDecision(*key, "expire")
    due = until if gives_up is None else min(until, gives_up)
    return WaitDecision(*key, "later", storable_reason(f"until {text.strip()}"), due)


def _scope(wait: OpenWait) -> dict[str, object]:
    return {
        **({} if wait.item is None else {ITEM: msgspec.json.decode(wait.item)}),
        "params": wait.params,
        "tick": tick_scope(wait.tick, wait.tz),
        "run": {"id": wait.run, "workflow": wait.workflow, "version": wait.version},
    }
