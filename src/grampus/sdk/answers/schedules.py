"""Defines the answers about schedules, and the outcomes of their ticks. A tick is one planned
start."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from msgspec import Struct


class Tick(Struct, frozen=True, kw_only=True):
    """A past tick with its outcome, or `count` consecutive ones that have the same. For a schedule
    that follows a topic, it is an event.

    `tick`: the planned time of the first of them.
    `local`: the same in the time zone of the schedule, with its offset.
    `last`: the planned time of the last of them.
    `outcome`: `run`, `skipped`, `missed`, `paused`, `failed`; for an event also `waiting`, or
        `refused` by its hook.
    `run`: id of the run that was started, or None.
    `at`: when the outcome was decided.
    `event`, `topic`: number and topic of the event; None and "" for a planned tick.
    `state`: the present state of its date, if it is one. `why`: why that isn't `done`.
    `outdated`: why it is outdated, or "".
    `kept`: whether the event stays for a replay. `group`: its value of `overlap_by`.
    """

    tick: datetime
    local: str
    last: datetime
    count: int = 1
    outcome: str
    run: str | None = None
    reason: str = ""
    at: datetime
    event: int | None = None
    topic: str = ""
    outdated: str = ""
    kept: bool = False
    group: str = ""
    state: str | None = None
    why: str = ""


class AwaitedDate(Struct, frozen=True, kw_only=True):
    """A date that another one waits for."""

    schedule: str
    tick: datetime


class UnfinishedDate(Struct, frozen=True, kw_only=True):
    """A due date that isn't done.

    `local`: its tick in the time zone of the schedule, with its offset.
    `state`: `running`, `waiting`, `failed`, `missing` or `outdated`.
    `run`: its newest run, or None if it has none or that has succeeded.
    `waits_for`: up to 20 unfinished dates that it uses.
    """

    schedule: str
    tick: datetime
    local: str
    state: str
    why: str
    run: str | None = None
    waits_for: list[AwaitedDate] = []


class Dates(Struct, frozen=True, kw_only=True):
    """The dates of a pipeline.

    `schedules`: for each schedule, how many of its dates have each state.
    `unfinished`: the oldest dates that aren't done. `more`: how many others there are.
    """

    schedules: dict[str, dict[str, int]]
    unfinished: list[UnfinishedDate]
    more: int


class PlannedTick(Struct, frozen=True, kw_only=True):
    """A future tick.

    `local`: the same in the time zone of the schedule, with its offset.
    `paused`: whether it lies in a pause of the schedule or the workflow, and starts no run.
    """

    tick: datetime
    local: str
    paused: bool = False


class UpcomingTick(Struct, frozen=True, kw_only=True):
    """A future tick of the schedule `name`.

    `name`: that of the workflow, or `report/eu` for one of several schedules.
    `workflow`: name of the workflow.
    `local`: the same in the time zone of the schedule, with its offset.
    `paused`: whether it lies in a pause of the schedule or the workflow, and starts no run.
    """

    name: str
    workflow: str = ""
    tick: datetime
    local: str
    paused: bool = False


class ScheduleInfo(Struct, frozen=True, kw_only=True):
    """A schedule.

    `name`: that of the workflow, or `report/eu` for one of several schedules.
    `workflow`: name of the workflow.
    `schedule`: the fields that the workflow declares. Durations are in ms.
    `workflow_paused`: whether the workflow itself is paused.
    `paused_until`, `workflow_paused_until`: when these pauses end by themselves, or None.
    `next`, `next_local`: the next tick, in UTC and in the time zone of the schedule.
    `last`: the latest past tick.
    `deadline`: the fields that the workflow declares, or None if nobody is told when it is late.
    `held`: why no schedule of the cluster starts runs at present, or "".
    `outdated`: how many of its ticks are outdated.
    `kept`: how many of its events stay for a replay.
    """

    name: str
    workflow: str = ""
    version: int
    schedule: dict[str, Any]
    tz: str = "UTC"
    paused: bool = False
    paused_by: str = ""
    workflow_paused: bool = False
    next: datetime | None = None
    next_local: str | None = None
    last: Tick | None = None
    held: str = ""
    deadline: dict[str, Any] | None = None
    outdated: int = 0
    kept: int = 0
    paused_until: datetime | None = None
    workflow_paused_until: datetime | None = None


class ProjectSchedules(Struct, frozen=True, kw_only=True):
    """The names of a project's schedules, after you have paused or resumed it.

    `schedules`: those that are now paused, or active.
    `others`: those that have a pause of their own.
    """

    schedules: list[str]
    others: list[str]


class HookInfo(Struct, frozen=True, kw_only=True):
    """A webhook: services send events to it.

    `topic`: what schedules follow, such as `hook/orders`.
    `path`: where events are sent, below the address of any server.
    `scheme`: `token`, or who signs: `github`, `stripe`, `slack` or `standard`.
    `secret`: name of the secret that signs, or "".
    `received`: when the newest event came. `events`: how many came.
    `refused`: how many requests it has refused. `refused_at`, `refusal`: when the newest came, and
        why it was refused.
    `workflows`: names of the workflows that its events start.
    """

    name: str
    topic: str
    path: str
    scheme: str
    secret: str = ""
    created: datetime
    author: str = ""
    received: datetime | None = None
    events: int = 0
    refused: int = 0
    refused_at: datetime | None = None
    refusal: str = ""
    workflows: list[str] = []


class SavedHook(HookInfo, frozen=True, kw_only=True):
    """A webhook that was created or changed.

    `token`: its token, or None if it signs. `value`: the new secret that signs, or None. Neither
        can be requested again.
    `is_new`: False if it existed.
    """

    token: str | None = None
    value: str | None = None
    is_new: bool = True

    def __repr__(self) -> str:
        return f"SavedHook(name={self.name!r})"


class TopicEvent(Struct, frozen=True, kw_only=True):
    """A published event.

    `event`: its number. `topic`: ends in the name of the receiver if it is for one alone.
    `data`: the JSON value.
    """

    event: int
    topic: str
    at: datetime
    data: Any = None


class SentEvent(Struct, frozen=True, kw_only=True):
    """An event that was published.

    `event`: its number. `created`: False if the same key was used within a day.
    """

    event: int | None
    created: bool = True


class ResumedSchedule(Struct, frozen=True, kw_only=True):
    """What a schedule does once it is resumed.

    `due`: how many overdue runs an Airflow DAG starts now.
    `outlook`: what it runs next, in words; "" for other workflows.
    `notes`: the past dates that its waits will need, and how to accept them.
    """

    name: str
    due: int = 0
    outlook: str = ""
    notes: tuple[str, ...] = ()


class NewerEvent(Struct, frozen=True, kw_only=True):
    """An event that got its run before an older one was replayed."""

    event: int
    run: str


class SettledEvents(Struct, frozen=True, kw_only=True):
    """The result of replaying or discarding `count` events.

    `newer`: the first ten events that came after the oldest of them, and already have a run.
    `newer_count`: how many such events there are.
    """

    count: int
    newer: list[NewerEvent] = []
    newer_count: int = 0
