"""Body of the route for the grid of a workflow."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, Time
from grampus.api.schemas.overview import RunBrief
from grampus.api.schemas.runs.runs import RunAnswer
from grampus.domain.run import TaskState


class SkippedColumn(Answer):
    """A tick that has no run, or several in a row."""

    schedule: str
    tick: Time = Field(description="The first of them.")
    local: str = Field(description="`tick` in the schedule's time zone.")
    ticks: int
    reason: str


class GridAnswer(Answer):
    tasks: list[str] = Field(
        description="Names of tasks: those of the newest version in their order, then those that "
        "only older versions have."
    )
    runs: list[RunBrief] = Field(description="Runs, newest first.")
    cells: list[str] = Field(
        description="A text for each run, with a letter for each task. A letter in lower case means"
        " more than one attempt, and `-` that the version of the run has no such task.",
        examples=[["SsF-"]],
    )
    legend: dict[str, TaskState] = Field(
        description="Meaning of the letters.", examples=[{"S": "SUCCEEDED", "F": "FAILED"}]
    )
    outdated: dict[str, str] = Field(
        default={}, description="The runs whose date is outdated, by ID, each with the cause."
    )
    details: list[RunAnswer] = Field(default=[], description="With `by=tick`: `runs` in full.")
    earlier: dict[str, list[RunBrief]] = Field(
        default={}, description="With `by=tick`: up to 20 other runs for the tick of each run."
    )
    skipped: list[SkippedColumn] = Field(
        default=[], description="With `by=tick`: the ticks without a run."
    )
