"""Bodies of the routes for lineage."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, RunIdText, Time
from grampus.domain.lineage import Relation


class SourceTaskAnswer(Answer):
    name: str
    size: int = Field(description="Of its result, in bytes.")
    hash: str = Field(description="SHA-256 of its result; empty if it had none.")


class SourceInputAnswer(Answer):
    """An MLflow artifact or stored folder that a run has read, or an input that it has declared."""

    kind: Literal["artifact", "folder", "declared"]
    name: str
    digest: str = Field(description="Of a declared input.")
    source: str = Field(description="The address of a declared input, if it has one.")


class SourceRunAnswer(Answer):
    """A run that has contributed to a version of a model."""

    run: RunIdText
    workflow: str
    version: int
    created: Time
    relation: Relation = Field(description="How it has contributed to the run that it feeds.")
    feeds: str = Field(description="Empty for the training run.")
    commit: str
    branch: str
    dirty: bool = Field(description="True if its code had changes that weren't committed.")
    tasks: list[SourceTaskAnswer] = Field(description="Those that contributed, the last one first.")
    models: list[str] = Field(description="The versions that these tasks have used.")
    datasets: list[str] = Field(description="The versions of datasets that they have read.")
    wrote: list[str] = Field(description="The versions of datasets that they have added.")
    inputs: list[SourceInputAnswer]
    packages: list[str] = Field(description="The pinned packages of the training task.")
    image: str
    is_cut: bool = Field(description="True if a limit has left out tasks, data or earlier runs.")
    is_deleted: bool


class PromotionAnswer(Answer):
    alias: str
    at: Time
    by: str


class ServedPeriod(Answer):
    """A period in which a service had a version of a model."""

    service: str
    model: str
    version: int
    alias: str = Field(description="The alias that the service followed, if any.")
    canary: bool = Field(description="True while the version was being rolled out.")
    began: Time
    ended: Time | None
    promoted_by: str


class ServedList(Answer):
    items: list[ServedPeriod] = Field(description="The newest 200.")


class LineageAnswer(Answer):
    model: str
    version: int
    source: str = Field(description="The hub repository and commit that it was downloaded from.")
    runs: list[SourceRunAnswer] = Field(description="The training run comes first.")
    hidden: int = Field(description="How many runs you may not see.")
    promotions: list[PromotionAnswer]
    periods: list[ServedPeriod]


class DescendantAnswer(Answer):
    """A version of a model that comes from a run."""

    model: str
    version: int
    trained: bool = Field(description="True if the run itself has made it.")
    aliases: list[str]
    services: list[str] = Field(description="The services that have it now.")


class DescendantList(Answer):
    items: list[DescendantAnswer] = Field(description="At most 200, the served ones first.")
