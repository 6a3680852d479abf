"""The calls of dynamic runs."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, Time
from grampus.domain.run import TaskState


class CallAnswer(Answer):
    """A call that the function of a dynamic workflow has made."""

    number: int = Field(description="Its position among the run's calls, from 0.")
    name: str = Field(description="Such as `fit.3`, or `now()` or `sleep()` for the clock.")
    line: str = Field(description="Where it was made, such as `tune.py:14`.")
    arguments: str = Field(description="Its arguments, abbreviated.")
    state: TaskState
    reason: str
    attempt: int = Field(description="The number of its latest attempt, or 0.")
    started: Time | None
    ended: Time | None
    due: Time | None = Field(description="When a timer ends.")
    sub_run: str | None = Field(description="The run that it has started, if it calls a workflow.")
    handled: bool = Field(
        description="True if it failed and the function went on. False until the function ends."
    )


class CallList(Answer):
    """Some consecutive calls of a run."""

    items: list[CallAnswer]
    total: int = Field(description="How many calls the run has made.")
