"""Bodies that show the states of dates."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, RunIdText, Time
from grampus.ledger.date_states.states import State


class DateCounts(Answer):
    """How many dates of a schedule have each state."""

    done: int = Field(default=0, description="The newest 10,000 successes are remembered.")
    running: int = 0
    waiting: int = 0
    failed: int = 0
    missing: int = 0
    outdated: int = 0


class AwaitedDate(Answer):
    schedule: str
    tick: Time


class UnfinishedDateAnswer(Answer):
    schedule: str = Field(description="A workflow, or the full name of one of its schedules.")
    tick: Time
    local: str = Field(
        description="`tick` in the time zone of the schedule.",
        examples=["2026-11-21T06:00:00+01:00"],
    )
    state: State
    why: str = Field(examples=["waits for load of 2026-11-21 02:00, which has failed"])
    run: RunIdText | None = Field(description="Its newest run, unless that has succeeded.")
    waits_for: list[AwaitedDate] = Field(description="Up to 20 unfinished dates that it uses.")


class DatesAnswer(Answer):
    schedules: dict[str, DateCounts] = Field(description="Those that have any date, by name.")
    unfinished: list[UnfinishedDateAnswer] = Field(description="The oldest first.")
    more: int = Field(description="How many unfinished dates aren't listed.")
