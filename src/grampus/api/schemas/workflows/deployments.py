"""Bodies of the routes for deployments and rollbacks."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from grampus.api.previous_release import GuardedSource
from grampus.api.schemas.alerts import AlertRuleRequest
from grampus.api.schemas.base import Answer, Request
from grampus.api.schemas.checkout import CheckoutRequest
from grampus.api.schemas.pools import PoolRequest
from grampus.api.schemas.workflows.sources import FileDiff
from grampus.api.schemas.workflows.workflows import MAX_DEFINITIONS, DefinitionItem
from grampus.domain.definition.origin import MAX_ANCESTORS, MAX_FIRST_COMMITS, SOURCE_NAME
from grampus.ledger.alerts.rules import MAX_RULES
from grampus.ledger.pools.handlers import MAX_POOLS

File = Annotated[str, Field(max_length=1024, description="The file that declares it.")]
VersionNumber = Annotated[int, Field(ge=1, le=2**31)]


class DeploymentItem(DefinitionItem):
    file: File = ""


class DeploymentPool(PoolRequest):
    name: str = Field(pattern="^[A-Za-z_][A-Za-z0-9_]{0,63}$", examples=["warehouse"])


class RepositoryRequest(Request):
    """What tells a project from others with the same name."""

    first_commits: list[Annotated[str, Field(pattern="^[0-9a-f]{7,64}$")]] = Field(
        [],
        max_length=MAX_FIRST_COMMITS,
        description="The commits without a parent. Leave them out in a shallow clone.",
    )
    folder: str | None = Field(
        None, max_length=1024, description="The project's folder in the repository."
    )


class DeploymentOptions(Request):
    source: str | None = Field(
        None,
        pattern=SOURCE_NAME,
        description="The name of the project. Only a plan can do without one.",
        examples=["analytics"],
    )
    checkout: CheckoutRequest | None = None
    repository: RepositoryRequest | None = Field(
        None, description="Send it only if the source has `takes_repository`."
    )
    pools: list[DeploymentPool] = Field([], max_length=MAX_POOLS)
    alerts: list[AlertRuleRequest] = Field([], max_length=MAX_RULES)
    prune: bool = Field(False, description="Delete what the source has, and the request doesn't.")
    take_over: bool = Field(
        False,
        description="Accept workflows that belong to another source, and replace an unrelated"
        " project with the same name.",
    )
    confirmed: bool = Field(
        False,
        description="Deploy even a commit that is older than the deployed one, and prune even more"
        " than half, or what other workflows need.",
    )
    after: int | None = Field(
        None,
        ge=0,
        le=2**53,
        description="The `number` of the source before the files were read. If it has changed, the"
        " deployment is refused unless its commit is newer.",
    )
    older: bool = Field(False, description="The commit is an ancestor of the deployed one.")
    ancestors: list[Annotated[str, Field(pattern="^[0-9a-f]{7,64}$")]] | None = Field(
        None,
        max_length=MAX_ANCESTORS,
        description="Ancestors of the commit, nearest first. They take precedence over times."
        " Send them only if the source has `takes_ancestors`.",
    )
    whole: bool = Field(
        False,
        description="The bundles hold a whole project, so old, unused versions that only changed"
        " files are deleted. Send it only if the source has `takes_ancestors`.",
    )
    skipped: list[Annotated[str, Field(max_length=128)]] = Field(
        [],
        max_length=MAX_DEFINITIONS,
        description="Members that aren't among the items, but aren't gone either, so their"
        " schedules keep running.",
    )


class DeploymentRequest(DeploymentOptions):
    """All that a project declares."""

    items: list[DeploymentItem] = Field(min_length=1, max_length=MAX_DEFINITIONS)


class DeploymentChange(Answer):
    kind: Literal["workflow", "service", "pool", "alert"]
    name: str
    change: Literal["new", "changed", "files", "same", "pruned", "paused", "gone"] = Field(
        description="`files`: only its files have changed. `gone`: the project no longer declares"
        " it, and `prune` would remove it. `paused`: pruning waits for its runs."
    )
    file: str
    version: int | None
    before: int | None = Field(description="The newest version before the deployment.")
    notes: list[str] = Field(description="Remarks for the user.")
    definition: str = Field(description="In a plan: as in the diff of two versions.")
    files: list[FileDiff] = Field(description="In a plan: as in the diff of two versions.")


class DeployedDataset(Answer):
    name: str
    version: int | None = Field(description="The latest one; null if it doesn't exist yet.")
    writers: list[str] = Field(description="The deployment's workflows that write it.")
    readers: list[str]
    other_writers: list[str] = Field(description="Those outside the project that you may see.")
    joining: list[str] = Field(description="The new `writers`, if it has any outside the project.")
    files: list[str] = Field(description="The first 100 deployed files in its folders.")
    file_count: int


class DeploymentAnswer(Answer):
    source: str
    dry_run: bool
    items: list[DeploymentChange]
    refusals: list[str] = Field(description="In a plan: why the deployment would be refused.")
    datasets: list[DeployedDataset] = Field(default_factory=list)


class DeploymentRollbackRequest(Request):
    after: int = Field(
        ge=0,
        le=2**53,
        description="The `number` of the source. It keeps a repeated request from going further"
        " back.",
        examples=[2],
    )
    dry_run: bool = Field(False, description="Only show what would change.")
    take_over: bool = Field(False, description="Take back workflows from other projects.")


class DeploymentRollbackAnswer(DeploymentAnswer):
    commit: str = Field(description="The commit that is brought back, or empty.")
    notes: list[str]


class SourceMember(Answer):
    name: str
    file: str
    bundle: str | None


class SourceAnswer(GuardedSource, Answer):
    """A project, as the cluster knows it."""

    name: str
    number: int = Field(description="Counts the deployments that have changed something.")
    commit: str = Field(description="The commit that is deployed; empty if it is not known.")
    members: list[SourceMember] = Field(description="Its workflows and services that you may see.")
    takes_ancestors: bool = Field(description="True if a deployment can have `ancestors`.")
    takes_repository: bool = Field(description="True if a deployment can have `repository`.")


class OriginRequest(Request):
    checkout: CheckoutRequest
    file: File = ""


class WorkflowRollbackRequest(Request):
    version: VersionNumber = Field(description="The version to bring back.", examples=[1])


class WorkflowRollbackAnswer(Answer):
    name: str
    version: int = Field(description="The newest version, which has the content of `restored`.")
    created: bool = Field(description="False if the newest version had this content already.")
    restored: int
    source: str = Field(description="The project that the workflow belongs to, or empty.")
    note: str = Field(description="Remarks, one on each line: first, what a deployment will do.")
