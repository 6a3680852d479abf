"""Bodies for the plan of a rerun."""

from __future__ import annotations

from typing import Any

from pydantic import Field

from grampus.api.schemas.base import Answer, Time
from grampus.api.schemas.runs.runs import StartRequest
from grampus.domain.reruns.plan import Action


class RerunPlanRequest(StartRequest):
    """The request that would start the rerun. It needs `like`, and `from` or `unfinished`."""

    in_place: bool = Field(
        default=False, description="Plan a retry within the same run, which keeps its version."
    )
    definitions: list[dict[str, Any]] = Field(
        default_factory=list,
        max_length=1_000,
        description="Plan with these definitions, as in `WorkflowRequest`, without publishing them:"
        " the workflow's, and those of its sub-workflows. You need the author role on each.",
    )


class RerunStepAnswer(Answer):
    name: str = Field(description="A task or recorded call. In a sub-workflow: `etl/load`.")
    action: Action = Field(
        description="`continue`: a map or sub-workflow reuses its finished parts. `stop`: it would"
        " repeat finished work, but isn't selected. `drop`: the new version doesn't have it."
    )
    reason: str


class DependentRun(Answer):
    """A run or date that has used the data of a repaired run, directly or not."""

    run: str = Field(description="Empty if the date has no run, so that every task runs.")
    workflow: str
    tick: Time
    tasks: list[str] = Field(description="With `dependents`, it runs again from these tasks.")
    reason: str


class RerunPlanAnswer(Answer):
    source: str = Field(description="The earlier run.")
    workflow: str
    version: int = Field(description="The version that would run, or 0 with `definitions`.")
    dynamic: bool = Field(description="If true, a call is only reused if it is made again.")
    steps: list[RerunStepAnswer]
    omitted: int = Field(description="How many more steps there are.")
    obstacle: str | None = Field(description="Why the rerun can't start, or null if it can.")
    add: list[str] = Field(description="Select these too, to remove the obstacle.")
    cause: str = Field("", description="The obstacle, without hints for the command line.")
    can_keep_results: bool = Field(False, description="Whether `keep_results` removes it too.")
    dependents: list[DependentRun] = Field(default=[], description="Those that you may see.")
    notes: list[str] = Field(default=[], description="What you should know before it starts.")
    warnings: list[str] = Field(
        default=[], description="Names a later run of its date or group, whose data it may replace."
    )
    later_run: str = Field("", description="The run that `warnings` names, or empty.")
