"""Starts the runs of published events, in their order.

The ledger has the events that wait. This service evaluates the expressions of their schedules, and
proposes the run that each event starts. The ledger refuses a repeated command, even if another
leader has proposed the first one.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence

import msgspec
from msgspec.structs import replace

from grampus.clock import Clock
from grampus.domain.large_params import set_large_aside
from grampus.domain.params import PARAMS_LIMIT
from grampus.domain.schedules.event_request import EventRequest
from grampus.domain.schedules.event_schedule import EventStart
from grampus.errors import GrampusError
from grampus.ids import run_id_of_key
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.events import EventsReady, SchedulePlanned, WorkflowApplied
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.topics.commands import FireEvent, FireInGroup
from grampus.ledger.topics.events import TopicEventPublished
from grampus.ledger.topics.packing import unpack_event
from grampus.ledger.topics.queries import WaitingEvent, next_events, waiting_schedules
from grampus.scheduler.expressions.evaluator import EvaluationFailed, Evaluator, ExpressionFailed
from grampus.scheduler.expressions.process import EventQuestion
from grampus.scheduler.proposing import propose_as_leader
from grampus.scheduler.starts.tick_calendar import has_time_zone
from grampus.scheduler.wake_signal import WakeSignal

log = logging.getLogger("grampus.master")

#: Maximum number of events of one schedule that are proposed together.
BATCH = 50
#: Time in ms after which the events of the next schedule are evaluated, because an expression may
#: take seconds.
TURN_MS = 1_000
#: Pause in seconds before events that could not start a run are tried again. The usual cause is
#: that too many runs wait.
RETRY_S = 1.0
#: After this many seconds without an event, the process that evaluates them ends.
IDLE_S = 60.0
_WAKING = (TopicEventPublished, EventsReady, SchedulePlanned, WorkflowApplied)
_Command = FireEvent | FireInGroup


class EventDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(
        self,
        proposer: Proposer,
        reads: RunReaders,
        clock: Clock,
        store: Callable[[str, AsyncIterator[bytes]], Awaitable[None]] | None = None,
    ) -> None:
        """`store` makes a blob durable, given its hash and its bytes."""
        self._store = store
        self._proposer = proposer
        self._reads = reads
        self._clock = clock
        self._evaluator = Evaluator()
        self._wake = WakeSignal()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        if any(isinstance(event, _WAKING) for event in events):
            self._wake.set()

    def stop(self) -> None:
        self._wake.stop()

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped. Raises LeadershipLost."""
        #: Schedules whose events could not start a run, and the time in ms since boot at which they
        #: are tried again.
        held: dict[str, int] = {}
        try:
            while not self._wake.stopped:
                self._wake.clear()
                waiting = await self._reads.query_with_retries(waiting_schedules)
                now = self._clock.ticks()
                due = [schedule for schedule in waiting if held.get(schedule, 0) <= now]
                for schedule in due:
                    # Read one after the other: many schedules may follow one topic, and events are
                    # large.
                    events = await self._reads.query_with_retries(next_events, schedule, BATCH)
                    if events and await self._start(epoch, events):
                        held.pop(schedule, None)
                    else:
                        held[schedule] = self._clock.ticks() + round(1000 * RETRY_S)
                if not due:
                    await self._sleep(RETRY_S if waiting else IDLE_S)
        finally:
            await self._evaluator.stop()

    async def _sleep(self, seconds: float) -> None:
        if not await self._wake.wait_at_most(seconds):
            if seconds == IDLE_S:
                await self._evaluator.stop()

    async def _start(self, epoch: int, events: list[WaitingEvent]) -> bool:
        """Proposes the runs that the first of these events start, as many as can be evaluated in
        TURN_MS. All events are of one schedule. Returns False if some have to wait."""
        if not has_time_zone(events[0].schedule.tz):
            return False
        commands, end = list[_Command](), self._clock.ticks() + TURN_MS
        try:
            for event in events:
                commands.append(await self._command(epoch, event))
                if self._clock.ticks() >= end:
                    break
        except (EvaluationFailed, GrampusError, OSError) as error:
            log.warning("events of %s are tried again: %s", events[0].name, error)
            return False
        if self._wake.stopped:
            return False
        return not await propose_as_leader(self._proposer, commands, RETRY_S)

    async def _encode(self, params: Mapping[str, object]) -> bytes:
        shown, blobs = set_large_aside(params, PARAMS_LIMIT)
        if not blobs:
            return shown
        if self._store is None:
            return msgspec.json.encode(params)
        for hash, data in blobs.items():
            await self._store(hash, _in_one_piece(data))
        return shown

    async def _find_group(self, question: EventQuestion) -> str:
        """Evaluates `overlap_by` alone. Returns "" if there is none, or if it fails too."""
        if question.schedule.overlap_by is None:
            return ""
        alone = replace(question, schedule=replace(question.schedule, where=None, params={}))
        try:
            return (await self._evaluator.ask(alone, EventStart)).group
        except ExpressionFailed:
            return ""

    async def _command(self, epoch: int, event: WaitingEvent) -> _Command:
        question = EventQuestion(
            event.schedule,
            event.params,
            msgspec.Raw(unpack_event(event.data)),
            event.received,
            msgspec.json.decode(event.request or b"{}", type=EventRequest),
        )
        try:
            start = await self._evaluator.ask(question, EventStart)
        except ExpressionFailed as error:
            group = await self._find_group(question)
            start = EventStart("failed", reason=f"`where` or `params`: {error}", group=group)
        params = None if start.params is None else await self._encode(start.params)
        if params is not None and len(params) > PARAMS_LIMIT:
            reason = f"the params are too large: {len(params)} bytes, of {PARAMS_LIMIT} at most"
            params, start = None, replace(start, outcome="failed", reason=reason)
        fire = FireEvent(
            self._clock.now(), epoch, event.name, event.version, event.event,
            run_id_of_key(f"event:{event.name}:{event.event}"), params, start.outcome, start.reason,
        )  # fmt: skip
        return FireInGroup(fire.at, start.group, fire) if start.group else fire


async def _in_one_piece(data: bytes) -> AsyncIterator[bytes]:
    yield data
