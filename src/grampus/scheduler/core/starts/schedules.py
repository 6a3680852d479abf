"""Decides which planned ticks of schedules are fired or skipped. It does no I/O.

`workflow` in events and commands about schedules is their full name, such as `report/eu`.

- A tick that is overdue by at most `ON_TIME_MS` is on time. Every tick on time is fired.
- If the oldest due tick is later, the option `missed` of the schedule decides: `latest` fires the
  newest due tick, `all` the newest `MAX_CATCH_UP_TICKS`, and `none` only ticks on time. Without the
  option, the newest tick is fired, and the dates of a workflow that needs them (`TickUse`). Each
  stretch of other ticks is recorded in one row.
- Ticks of a paused schedule are recorded as they become due.
- An Airflow DAG loses no tick to a pause: they stay due. With `missed: all`, it then gets every
  run, the oldest first, as its queue has room. Otherwise it gets the newest one.
- Every command is a compare-and-set on the next planned tick. So a tick that is proposed twice,
  also by two leaders, has one result.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Sequence
from typing import Protocol

from msgspec import Struct

from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.workflow import Schedule
from grampus.ids import run_id_of_key
from grampus.ledger.runs.commands import ON_TIME_MS, FireTick, PlanSchedule, Refusal, SkipTicks
from grampus.ledger.runs.events import (
    AnyEvent,
    Event,
    SchedulePlanned,
    WorkflowApplied,
    WorkflowDeleted,
    WorkflowPaused,
)
from grampus.ledger.runs.views import ScheduleView

#: How many missed ticks `missed: all` fires at most.
MAX_CATCH_UP_TICKS = 100
#: After this many commands a step ends, so that it stays short. All commands of one schedule stay
#: in the same step.
MAX_COMMANDS_PER_STEP = 100
#: How long a DAG with a full queue waits before the queue is counted again, in ms.
RECOUNT_MS = 1_000

ScheduleCommand = PlanSchedule | FireTick | SkipTicks


class Calendar(Protocol):
    """Computes ticks and params. Its results depend only on the arguments."""

    def after(self, schedule: Schedule, ms: int) -> int | None:
        """Returns the first tick after the wall time `ms`, or None if there is none."""
        ...

    def first_of_dag(self, view: ScheduleView, since: int) -> int | None:
        """Like `after`, but continues the logical dates of the DAG's last run."""
        ...

    def between(
        self, schedule: Schedule, first: int, until: int, limit: int
    ) -> tuple[int, tuple[int, ...]]:
        """Returns how many ticks there are from `first` to `until`, and the newest `limit` of them
        in ascending order."""
        ...

    def dates(self, view: ScheduleView, first: int, until: int, limit: int) -> Sequence[int]:
        """Returns the newest `limit` of those ticks that are dates."""
        ...

    def params(self, view: ScheduleView, tick: int) -> tuple[bytes | None, str]:
        """Returns the params of the run for a tick as JSON, or None and the reason why they cannot
        be resolved."""
        ...


class ScheduleLoaded(Struct, frozen=True):
    """A schedule in the ledger; `view` is None if there is none with this name."""

    workflow: str
    view: ScheduleView | None


class TickRefused(Struct, frozen=True):
    """A command for this schedule was refused, because the ledger was ahead of this core."""

    workflow: str
    refusal: Refusal


class ScheduleDecisions(Struct, frozen=True):
    """The result of one step."""

    #: To be proposed in this order: the commands of one schedule depend on each other.
    commands: tuple[ScheduleCommand, ...] = ()
    #: Workflows and schedules: the driver reads those schedules again, and returns them as
    #: ScheduleLoaded.
    schedules_to_reload: tuple[str, ...] = ()
    #: Latest wall time in ms of the next step, or None if there is nothing to wait for.
    wake_at: int | None = None
    #: Another leadership has begun, so the driver has to stop.
    leadership_lost: bool = False


class _Entry:
    def __init__(self, view: ScheduleView, now: int) -> None:
        self.loaded_at = now
        self.version = view.version
        self.view = view
        self.next_tick = view.next_tick
        self.paused = view.paused
        #: Revision of the last event of the schedule, or at which it was read.
        self.revision = view.revision
        #: The next tick after the proposed commands. Nothing more is proposed until the ledger has
        #: it as the next tick.
        self.awaited_tick: int | None = None


class ScheduleCore:
    def __init__(self, epoch: int, calendar: Calendar) -> None:
        self.epoch = epoch
        self._calendar = calendar
        self._entries: dict[str, _Entry] = {}
        #: The names of the schedules in `_entries`, by workflow.
        self._names: dict[str, dict[str, None]] = {}
        self._unplanned: dict[str, None] = {}
        #: Heap of (tick, workflow). Stale pairs are skipped.
        self._due: list[tuple[int, str]] = []
        self._schedules_to_reload: dict[str, None] = {}
        #: When to read again the DAGs whose queues are full.
        self._recounts: dict[str, int] = {}
        self._leadership_lost = False

    def step(
        self,
        now: int,
        inputs: Iterable[AnyEvent | ScheduleLoaded | TickRefused],
        clock_doubted: bool = False,
    ) -> ScheduleDecisions:
        """Handles all inputs, then decides. `now` is the wall time in ms. While `clock_doubted`,
        nothing is proposed, because everything depends on the time."""
        for event in inputs:
            self._handle_input(now, event)
        commands: list[ScheduleCommand] = []
        if not (clock_doubted or self._leadership_lost):
            self._plan_new_versions(now, commands)
            self._fire_due_ticks(now, commands)
        for name in [name for name, due in self._recounts.items() if due <= now]:
            del self._recounts[name]
            self._schedules_to_reload[name] = None
        reload, self._schedules_to_reload = tuple(self._schedules_to_reload), {}
        return ScheduleDecisions(
            tuple(commands), reload, self._next_wake(now), self._leadership_lost
        )

    def _next_wake(self, now: int) -> int | None:
        if self._unplanned:
            return now
        while self._due and self._is_stale(*self._due[0]):
            heapq.heappop(self._due)
        times = [*self._recounts.values(), *(tick for tick, _ in self._due[:1])]
        return max(now, min(times)) if times else None

    def _is_stale(self, tick: int, workflow: str) -> bool:
        entry = self._entries.get(workflow)
        return entry is None or entry.next_tick != tick or entry.awaited_tick is not None

    # -- inputs ---------------------------------------------------------------------------------

    def _handle_input(self, now: int, event: AnyEvent | ScheduleLoaded | TickRefused) -> None:
        match event:
            case ScheduleLoaded():
                self._on_schedule_loaded(now, event)
            case TickRefused():
                self._leadership_lost = self._leadership_lost or event.refusal.code == "stale-epoch"
                self._schedules_to_reload[event.workflow] = None
            case WorkflowApplied() | WorkflowDeleted():
                known = list(self._names.get(event.workflow, ()))
                older = [name for name in known if event.revision > self._entries[name].revision]
                for name in older:
                    self._forget(name)
                if older or not known:
                    self._schedules_to_reload[event.workflow] = None
            case WorkflowPaused():
                entry = self._entries.get(event.workflow)
                if entry is None or entry.view.dag is not None:
                    self._hold(event.workflow)
            case SchedulePlanned():
                self._on_schedule_planned(event)
            case Event():
                pass  # events that do not concern schedules

    def _on_schedule_loaded(self, now: int, event: ScheduleLoaded) -> None:
        view = event.view
        if view is None:
            self._forget(event.workflow)
            return
        known = self._entries.get(event.workflow)
        if known is not None and known.revision > view.revision:
            # An event arrived after the schedule was read, so the view is outdated.
            self._schedules_to_reload[event.workflow] = None
            return
        entry = self._entries[event.workflow] = _Entry(view, now)
        self._names.setdefault(workflow_of(event.workflow), {})[event.workflow] = None
        if view.since is None:
            self._unplanned.pop(event.workflow, None)
            self._queue_next_tick(event.workflow, entry)
        else:
            self._unplanned[event.workflow] = None

    def _forget(self, schedule: str) -> None:
        self._entries.pop(schedule, None)
        self._unplanned.pop(schedule, None)
        workflow = workflow_of(schedule)
        names = self._names.get(workflow, {})
        names.pop(schedule, None)
        if not names:
            self._names.pop(workflow, None)

    def _on_schedule_planned(self, event: SchedulePlanned) -> None:
        entry = self._entries.get(event.workflow)
        if entry is None:
            # A view from before the event may be on its way, and a paused DAG proposes nothing
            # whose refusal would correct it.
            self._schedules_to_reload[event.workflow] = None
            return
        if event.revision <= entry.revision:
            return
        entry.revision = event.revision
        if entry.view.dag is not None:
            self._hold(event.workflow)  # Its next run depends on its last one.
            return
        if event.version != entry.version or event.next_tick is None:
            self._schedules_to_reload[event.workflow] = None
            return
        entry.next_tick, entry.paused = event.next_tick, event.paused
        if entry.awaited_tick is None or entry.awaited_tick == event.next_tick:
            entry.awaited_tick = None
            self._queue_next_tick(event.workflow, entry)

    def _hold(self, name: str) -> None:
        """Proposes nothing for a schedule until it has been read again."""
        if entry := self._entries.get(name):
            entry.awaited_tick = -1
        self._schedules_to_reload[name] = None

    def _queue_next_tick(self, workflow: str, entry: _Entry) -> None:
        if entry.next_tick is not None:
            heapq.heappush(self._due, (entry.next_tick, workflow))

    # -- commands -------------------------------------------------------------------------------

    def _plan_new_versions(self, now: int, commands: list[ScheduleCommand]) -> None:
        """Proposes the first tick of schedules whose version is new."""
        for workflow in list(self._unplanned)[:MAX_COMMANDS_PER_STEP]:
            del self._unplanned[workflow]
            view = self._entries[workflow].view
            assert view.since is not None
            if view.dag is None:
                tick = self._calendar.after(view.schedule, view.since)
            else:
                tick = self._calendar.first_of_dag(view, view.since)
            commands.append(PlanSchedule(now, self.epoch, workflow, view.version, tick))

    def _fire_due_ticks(self, now: int, commands: list[ScheduleCommand]) -> None:
        """Proposes to fire or skip all due ticks."""
        while self._due and self._due[0][0] <= now and len(commands) < MAX_COMMANDS_PER_STEP:
            tick, workflow = heapq.heappop(self._due)
            if self._is_stale(tick, workflow):
                continue
            entry = self._entries[workflow]
            if entry.view.dag is not None:
                commands += self._dag_commands(now, workflow, entry, tick, entry.view.dag.room)
                entry.awaited_tick = -1
                continue
            if max(tick, entry.loaded_at) < now - ON_TIME_MS:
                # Its runs, or changes to other workflows, may have made it dated since.
                self._hold(workflow)
                continue
            made = self._due_commands(now, workflow, entry, tick)
            commands += made
            # Without a next tick, the schedule is read again when the event arrives.
            entry.awaited_tick = made[-1].next_tick or -1

    def _due_commands(
        self, now: int, workflow: str, entry: _Entry, first: int
    ) -> Sequence[FireTick | SkipTicks]:
        """Returns the commands that fire or skip all ticks from `first` to `now`."""
        schedule = entry.view.schedule
        after = self._calendar.after(schedule, now)
        if entry.paused:
            count, newest = self._due_ticks(schedule, first, now, 1)
            return [
                self._skip_ticks(now, workflow, entry, first, newest[0], count, after, "paused")
            ]
        commands: list[FireTick | SkipTicks] = []
        due: int | None = first
        for tick in (*self._ticks_to_fire(now, entry.view, first), after):
            if due is not None and due != tick:
                count, (last,) = self._due_ticks(schedule, due, tick - 1 if tick else now, 1)
                commands.append(
                    self._skip_ticks(now, workflow, entry, due, last, count, tick, "missed")
                )
            if tick is not None and tick <= now:
                due = self._calendar.after(schedule, tick)
                commands += self._fire_ticks(now, workflow, entry, [tick], due)
        return commands

    def _ticks_to_fire(self, now: int, view: ScheduleView, first: int) -> Sequence[int]:
        schedule, is_late = view.schedule, first < now - ON_TIME_MS
        if is_late and schedule.missed in ("latest", None):
            newest = self._due_ticks(schedule, first, now, 1)[1]
            if schedule.missed == "latest" or view.dates is None:
                return newest
            return sorted({*self._calendar.dates(view, first, now, MAX_CATCH_UP_TICKS), *newest})
        ticks = self._due_ticks(schedule, first, now, MAX_CATCH_UP_TICKS)[1]
        if is_late and schedule.missed == "none":
            return [tick for tick in ticks if tick >= now - ON_TIME_MS]
        return ticks

    def _dag_commands(
        self, now: int, workflow: str, entry: _Entry, first: int, room: int
    ) -> Sequence[FireTick | SkipTicks]:
        """Returns the commands for the due ticks of an Airflow DAG. The others stay due."""
        schedule = entry.view.schedule
        if entry.paused or entry.view.workflow_paused:
            return []
        if schedule.missed == "all":
            ticks: list[int] = []
            following: int | None = first
            while following is not None and following <= now and len(ticks) < room:
                ticks.append(following)
                following = self._calendar.after(schedule, following)
            if not ticks:
                self._recounts[workflow] = now + RECOUNT_MS
            return self._fire_ticks(now, workflow, entry, ticks, following)
        count, (newest,) = self._due_ticks(schedule, first, now, 1)
        fire = self._fire_ticks(now, workflow, entry, [newest], self._calendar.after(schedule, now))
        if count == 1:
            return fire
        (last,) = self._due_ticks(schedule, first, newest - 1, 1)[1]
        skip = self._skip_ticks(now, workflow, entry, first, last, count - 1, newest, "missed")
        return [skip, *fire]

    def _fire_ticks(
        self, now: int, workflow: str, entry: _Entry, ticks: Sequence[int], after: int | None
    ) -> list[FireTick]:
        commands = []
        for tick, following in zip(ticks, (*ticks[1:], after), strict=False):
            params, reason = self._calendar.params(entry.view, tick)
            run = run_id_of_key(f"schedule:{workflow}:{tick}")
            commands.append(
                FireTick(
                    now, self.epoch, workflow, entry.version, tick, following, run, params, reason
                )
            )
        return commands

    def _due_ticks(
        self, schedule: Schedule, first: int, until: int, limit: int
    ) -> tuple[int, tuple[int, ...]]:
        """Returns the same as `Calendar.between`, but always includes `first`, because it was
        planned, even if the rules for its time zone have changed since."""
        count, newest = self._calendar.between(schedule, first + 1, until, limit)
        return count + 1, (first, *newest) if len(newest) < limit else newest

    def _skip_ticks(
        self,
        now: int,
        workflow: str,
        entry: _Entry,
        first: int,
        last: int,
        count: int,
        following: int | None,
        reason: str,
    ) -> SkipTicks:
        return SkipTicks(
            now, self.epoch, workflow, entry.version, first, last, count, following, reason
        )
