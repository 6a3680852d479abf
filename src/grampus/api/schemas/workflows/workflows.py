"""Bodies of the routes for workflows."""

from __future__ import annotations

from typing import Any, get_args

from pydantic import Field

from grampus.api.schemas.base import Answer, PauseEnd, Request, Time
from grampus.api.schemas.workflows.sources import OriginAnswer
from grampus.domain.definition.origin import SOURCE_NAME
from grampus.domain.workflow import ParamType
from grampus.ledger.services.apply import MAX_REPLICAS

#: Maximum of `limit` for workflows. It is lower than for others, because definitions are large.
WORKFLOW_PAGE_LIMIT = 100
#: Maximum number of workflows and services that are published at once.
MAX_DEFINITIONS = 5_000
PARAMS = (
    f"`type` ({', '.join(get_args(ParamType))}), `items` (the same fields for its elements), "
    "`nullable`, `choices` and `any_of`, with the meaning of JSON Schema, where `choices` is "
    "called `enum`."
)


class ProjectFileRequest(Request):
    project: str | None = Field(
        default=None,
        pattern=SOURCE_NAME,
        description="The project that declares it. What a project has deployed can only be replaced"
        " from the same project and `file`.",
    )
    file: str = Field(default="", max_length=1024, description="Its path in that project.")


class WorkflowRequest(ProjectFileRequest):
    """Publishes a definition as the newest version of its workflow."""

    definition: dict[str, Any] = Field(
        description="The workflow in the form that `grampus workflow show -o json` prints. Values "
        f"of a param are described by {PARAMS}",
        examples=[
            {
                "name": "hello",
                "params": [{"name": "tone", "choices": ["kind", "short"], "default": "kind"}],
                "tasks": [{"name": "greet", "action": {"type": "shell", "command": "echo hello"}}],
            }
        ],
    )


class WorkflowApplied(Answer):
    name: str = Field(examples=["hello"])
    version: int = Field(examples=[1])
    created: bool = Field(description="False if the newest version already had this definition.")
    note: str = Field(
        description="Remarks for the user, one on each line; usually empty. They name, for example,"
        " secrets that do not exist yet."
    )


class DefinitionItem(Request):
    definition: dict[str, Any] = Field(
        description="A workflow as for `POST /workflows`, or a service as for `POST /services`."
    )
    replicas: int | None = Field(
        default=None, ge=0, le=MAX_REPLICAS, description="Only for a service: its replicas."
    )


class WorkflowBatchItem(DefinitionItem, ProjectFileRequest):
    pass


class WorkflowBatchRequest(Request):
    """Publishes several workflows and services: all of them, or none."""

    items: list[WorkflowBatchItem] = Field(
        min_length=1,
        max_length=MAX_DEFINITIONS,
        examples=[
            [
                {
                    "definition": {
                        "name": "hello",
                        "tasks": [{"name": "a", "action": {"type": "shell", "command": "true"}}],
                    }
                }
            ]
        ],
    )
    dry_run: bool = Field(default=False, description="Check everything, and publish nothing.")


class WorkflowBatchApplied(Answer):
    items: list[WorkflowApplied] = Field(description="In the order of the request.")


class BundleAnswer(Answer):
    files: list[str] = Field(description="The paths of its files, sorted.")


class WorkflowAnswer(Answer):
    name: str = Field(examples=["hello"])
    version: int = Field(description="The newest version, or the requested one.", examples=[1])
    paused: bool
    paused_until: PauseEnd = None
    applied_at: Time
    definition: dict[str, Any] = Field(
        description=f"The definition. Values of a param are described by {PARAMS}"
    )
    task_count: int = Field(description="Number of tasks in this version.")
    active_runs: int = Field(description="Number of runs that have not ended.")
    trial: bool = Field(description="True if the version is that of a trial and was not published.")
    origin: OriginAnswer | None = Field(description="Null if it is not known, and in lists.")
    outdated: int = Field(
        default=0, description="Only in lists: how many of its dates are outdated."
    )
    failing: bool = Field(
        default=False, description="Only in lists: true if its newest finished date has failed."
    )


class WorkflowPage(Answer):
    """Workflows by name."""

    items: list[WorkflowAnswer]
    next: str | None = Field(
        description="Value of `cursor` for the next page; null on the last page."
    )


class GraphTask(Answer):
    name: str
    kind: str = Field(examples=["shell"])
    task_group: str = Field(
        description="Its group, with dots between nested groups; empty if it has none.",
        examples=["load.checks"],
    )
    operator: str = Field(description="The operator of an Airflow task; otherwise empty.")
    after: list[int] = Field(description="Positions in `tasks` of the tasks that it waits for.")
    rules: list[str] = Field(
        description="What it has besides plain upstream tasks: `when`, `either`, `failed`, `ended`,"
        " `cleanup`, `optional`. In a dynamic workflow, `dynamic` marks the function and `called`"
        " its tasks."
    )


class GraphDataset(Answer):
    """A dataset as some tasks leave it. It appears again if a task writes it after a reader."""

    name: str
    writers: list[int] = Field(description="Positions in `tasks`.")
    readers: list[int]


class GraphAnswer(Answer):
    """The tasks of a workflow version with their dependencies."""

    name: str = Field(examples=["hello"])
    version: int
    tasks: list[GraphTask] = Field(description="In the order of their declaration.")
    datasets: list[GraphDataset]


class VersionAnswer(Answer):
    version: int
    applied_at: Time
    trial: bool = Field(description="True if the version is that of a trial and was not published.")
    author: str | None = Field(description="Who applied it; null if that is not known.")
    origin: OriginAnswer | None = Field(description="Null if it is not known.")


class VersionPage(Answer):
    """Versions of a workflow, newest first."""

    items: list[VersionAnswer]
    next: str | None = Field(
        description="Value of `cursor` for the next page; null on the last page."
    )


class WorkflowPaused(Answer):
    name: str
    paused: bool
