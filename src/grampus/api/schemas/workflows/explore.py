"""Bodies of the routes that search workflows and show a schedule's calendar."""

from __future__ import annotations

import datetime

from pydantic import Field

from grampus.api.schemas.base import Answer, PauseEnd, RunIdText, Time
from grampus.api.schemas.overview import RunBrief
from grampus.ledger.runs.queries.overview.overview import MAX_HISTORY
from grampus.ledger.runs.queries.workflow_search import MAX_TASKS


class FoundWorkflowAnswer(Answer):
    name: str = Field(examples=["hello"])
    paused: bool
    paused_until: PauseEnd = None
    description: str
    tags: list[str]
    owners: list[str]
    tasks: list[str] = Field(description=f"Up to {MAX_TASKS} tasks whose names contain `q`.")
    schedules: list[str] = Field(
        description="Each schedule in words.", examples=[["at 06:00 every day (Europe/Paris)"]]
    )
    schedules_paused: bool = Field(description="True if it has schedules and all are paused.")
    schedules_paused_until: Time | None = Field(
        default=None, description="If so, when the first of them resumes by itself."
    )
    next: Time | None = Field(description="The next tick that will start a run.")
    history: list[RunBrief] = Field(description=f"The last {MAX_HISTORY} runs, newest first.")
    outdated: int = Field(default=0, description="How many of its dates are outdated.")
    failing: bool = Field(default=False, description="True if its newest finished date has failed.")


class WorkflowSearchPage(Answer):
    """Matching workflows. Those whose name matches come first."""

    items: list[FoundWorkflowAnswer]
    next: str | None = Field(
        description="Value of `cursor` for the next page; null on the last page."
    )
    names: list[str] = Field(description="The names of the matches on all pages.")
    tags: dict[str, int] = Field(description="All tags in use, with their number of workflows.")
    owners: dict[str, int] = Field(description="All owners, with their number of workflows.")


class CalendarDayAnswer(Answer):
    """The ticks of one day. Each has the state that `GET /api/v1/dates` gives it."""

    date: datetime.date
    planned: int = Field(description="Ticks of the current schedule on this day, up to now.")
    succeeded: int = Field(description="Ticks that are done or outdated.")
    failed: int
    running: int
    waiting: int = Field(default=0, description="Ticks that wait for their turn or their inputs.")
    missing: int = Field(
        description="Due ticks that have no run, or a cancelled one. Ticks from before the schedule"
        " went live are only due if somebody has asked for them."
    )
    run: RunIdText | None = Field(
        description="A failed run of the day, else an active one, else its last one."
    )
    outdated: int = Field(
        default=0, description="Ticks that used something which has run again since."
    )
    cause: str = Field(
        default="",
        description="Why the first outdated tick, or else the first waiting one, is not done.",
    )


class CalendarAnswer(Answer):
    tz: str = Field(description="Time zone of the days.", examples=["Europe/Paris"])
    today: datetime.date
    days: list[CalendarDayAnswer] = Field(description="Oldest first.")
