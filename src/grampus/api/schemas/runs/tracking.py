"""Bodies for the metrics and the kept files of tasks."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, RunIdText
from grampus.domain.run import TaskState

Number = float | Literal["NaN", "Infinity", "-Infinity"]


class MetricValues(Answer):
    last: Number
    least: Number
    greatest: Number
    step: int | None = Field(description="The step of the last value.")


class MetricRow(Answer):
    task: str = Field(description="The name of a task, or of an element such as `fit.3`.")
    state: TaskState
    attempts: int = Field(description="The number of its latest attempt.")
    params: dict[str, str] = Field(
        description="The fields of its element, and the params that it has logged, as text."
    )
    metrics: dict[str, MetricValues]
    complete: bool = Field(
        description="False if it has attempts that run or were lost. Their values are only in the"
        " stream `metrics` of its logs."
    )
    sub_run: str | None = Field(description="The run that it has started, which has the metrics.")


class MetricPage(Answer):
    run: RunIdText
    params: dict[str, str] = Field(description="The params of the run, as text.")
    items: list[MetricRow]
    next: str | None = Field(description="The cursor of the next page, if there is one.")


class TaskFile(Answer):
    name: str = Field(description="Its path in the folder of the task.")
    size: int
    media_type: str
    url: str = Field(
        description="A path at this server that needs no credential for about 10 minutes."
    )


class TaskFiles(Answer):
    attempt: int = Field(description="0 if there are none, or if they came from another run.")
    items: list[TaskFile]
    left_out: list[str] = Field(description="The files that were not kept, each with the reason.")
    warnings: list[str] = Field(description="For a gang: which of its members' files are missing.")
