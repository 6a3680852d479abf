"""Bodies of the routes for schedules and their ticks."""

from __future__ import annotations

from typing import Any, Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, PauseEnd, RunIdText, Time
from grampus.ledger.date_states.states import State


class TickAnswer(Answer):
    """Outcome of a past tick, or of all ticks from `tick` to `last`; of an event, if the schedule
    follows a topic."""

    tick: Time = Field(description="The planned time, or when the event came.")
    local: str = Field(
        description="`tick` in the time zone of the schedule.",
        examples=["2026-11-21T06:00:00+01:00"],
    )
    last: Time
    count: int = Field(description="Number of ticks from `tick` to `last`, or of events.")
    outcome: Literal["run", "skipped", "missed", "paused", "failed", "waiting", "refused"] = Field(
        description="`skipped`: by the `overlap` policy, or because `where` is false. `failed`: the"
        " params could not be resolved. `waiting`: an event has not started its run yet, or other"
        " workflows are not done. `refused`: the hook has refused `count` requests, the newest at"
        " `tick`."
    )
    run: RunIdText | None = Field(description="ID of the run that was started; null if none was.")
    reason: str
    by_overlap: bool = Field(default=False, description="Whether `overlap` has skipped it.")
    at: Time = Field(description="Time of the decision.")
    event: int | None = Field(description="Number of the event; null for a planned tick.")
    topic: str = Field(description="Topic of the event; empty for a planned tick.")
    outdated: str = Field(default="", description="Why the tick is outdated; empty if it isn't.")
    state: State | None = Field(
        default=None,
        description="The present state of the date, or of the first unfinished one of several."
        " Null for events, and for ticks that a later one makes up for.",
    )
    why: str = Field(default="", description="Why it isn't done.")
    kept: bool = Field(default=False, description="Whether the event stays for a replay.")
    group: str = Field(default="", description="The event's value of `overlap_by`.")


class TickPage(Answer):
    """Ticks, newest first."""

    items: list[TickAnswer]
    next: str | None = Field(
        description="Value of `cursor` for the next page; null on the last page."
    )


class PlannedTick(Answer):
    tick: Time
    local: str = Field(examples=["2026-11-21T06:00:00+01:00"])
    paused: bool = Field(
        description="True if it lies in a pause of the schedule or its workflow, so that it starts"
        " no run."
    )


class TickList(Answer):
    items: list[PlannedTick]


class UpcomingTick(PlannedTick):
    name: str = Field(
        description="Name of the workflow; `WORKFLOW/NAME` for one of several schedules.",
        examples=["hello"],
    )
    workflow: str = Field(description="Name of the workflow.", examples=["hello"])


class UpcomingTicks(Answer):
    """Ticks of all schedules, the next one first."""

    items: list[UpcomingTick]
    more: bool = Field(description="True if there are more ticks until the end of the time.")


class ScheduleAnswer(Answer):
    name: str = Field(
        description="Name of the workflow; `WORKFLOW/NAME` for one of several schedules.",
        examples=["hello"],
    )
    workflow: str = Field(description="Name of the workflow.", examples=["hello"])
    version: int
    schedule: dict[str, Any] = Field(examples=[{"cron": "0 6 * * *", "tz": "Europe/Paris"}])
    description: str = Field(
        description="The schedule in words.", examples=["at 06:00 every day (Europe/Paris)"]
    )
    tz: str = Field(examples=["Europe/Paris"])
    paused: bool
    paused_by: str
    workflow_paused: bool = Field(
        description="True if the workflow is paused. Then its ticks start no runs either."
    )
    next: Time | None = Field(
        description="Next tick; null if there is none or if it is not known yet. During a pause"
        " that ends by itself, the first tick after it."
    )
    next_local: str | None = Field(description="`next` in the time zone of the schedule.")
    last: TickAnswer | None = Field(description="The newest past tick.")
    deadline: dict[str, Any] | None = Field(
        description="When somebody is told that the workflow is late; null if never.",
        examples=[{"by": "06:30", "after": 7_200_000}],
    )
    held: str = Field(
        description="Why schedules are held back, because the clock may be wrong; empty if they"
        " are not."
    )
    outdated: int = Field(default=0, description="How many of its ticks are outdated.")
    kept: int = Field(default=0, description="How many of its events stay for a replay.")
    paused_until: PauseEnd = None
    workflow_paused_until: PauseEnd = None


class ClockTrusted(Answer):
    held: str = Field(description="Why schedules were held back until now; empty if they were not.")


class SchedulePage(Answer):
    """Schedules by name."""

    items: list[ScheduleAnswer]
    next: str | None = Field(
        description="Value of `cursor` for the next page; null on the last page."
    )


class SchedulePaused(Answer):
    name: str
    paused: bool


class ProjectPaused(Answer):
    project: str
    paused: bool
    until: PauseEnd
    schedules: list[str] = Field(description="The schedules that are now paused, or active.")
    others: list[str] = Field(description="The schedules that have a pause of their own.")


class ScheduleResumed(SchedulePaused):
    due: int = Field(description="For an Airflow DAG, how many overdue runs it starts now.")
    outlook: str = Field(description="For an Airflow DAG, what it runs next. Otherwise empty.")
    notes: list[str] = Field(
        default=[], description="The past dates that its waits will need, and how to accept them."
    )


class NewerEvent(Answer):
    event: int
    run: RunIdText


class SettledEvents(Answer):
    count: int = Field(description="How many events were replayed or discarded.")
    newer: list[NewerEvent] = Field(
        description="The first ten events that came after the oldest of them, and have a run."
    )
    newer_count: int = Field(description="How many such events there are.")
