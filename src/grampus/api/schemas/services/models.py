"""Bodies of the routes for models."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, Request, Time

Format = Literal["onnx", "mlflow", "sklearn", "callable", "huggingface", "files"]
MetricName = Annotated[str, Field(min_length=1, max_length=200)]
IfVersion = Annotated[int | None, Field(ge=0, le=2**53)]
_IF_VERSION = (
    "Only if the alias names this version; 0: only if there is no such alias. Without it, the alias"
    " changes whatever it names."
)
_LENIENT = (
    "The version guesses the order and types of unclear columns instead of refusing them, and"
    " answers in one format for all libraries."
)
_METRICS = [{"auc": 0.91}]


class ModelOriginAnswer(Answer):
    """The attempt that made a version."""

    run: str
    workflow: str
    task: str
    attempt: int


class ModelVersionAnswer(Answer):
    model: str = Field(examples=["delay"])
    version: int
    hash: str = Field(description="SHA-256 of the manifest. Equal content has the same.")
    format: Format
    files: int = Field(description="Number of files.")
    size: int = Field(description="Of all files, in bytes.")
    base: int | None = Field(description="The version from which it was made.")
    metrics: dict[str, float] = Field(examples=_METRICS)
    origin: ModelOriginAnswer | None = Field(description="The attempt that made it.")
    author: str = Field(description="Who has added it.")
    created: Time
    aliases: list[str] = Field(description="Aliases that name this version.")


class ModelVersionDetailAnswer(ModelVersionAnswer):
    manifest: dict[str, Any] = Field(description="Its files, its signature and what it needs.")
    columns: list[str] = Field(
        description="The columns that an example table or `--type` has declared.",
        examples=[["area (number)"]],
    )
    lenient: bool = Field(description=_LENIENT)
    rejected: str = Field(
        description="If you asked for an alias whose version a service has rejected or rolled back:"
        " why batch jobs must not use it, and what to do. Otherwise empty."
    )
    warning: str = Field(
        description="What has to be guessed about its columns, and how to fix that. Usually empty."
    )
    holdout: str = Field(
        description="Its score beside the live version's, or why it has none. It is empty"
        " without a holdout."
    )


class ModelAliasAnswer(Answer):
    alias: str = Field(examples=["prod"])
    version: int
    before: int | None = Field(description="The version that it named before.")
    changed: Time
    author: str = Field(description="Who has changed it.")
    rolled_back: bool = Field(description="True if that change was a rollback.")
    rejected: str = Field(
        description="Which service has rejected or rolled back `version`, or empty. Batch jobs"
        " cannot use such an alias."
    )
    rollback_to: int | None = Field(
        description="The version to which a rollback would move it. Null if there is none, and in"
        " lists of models."
    )


class ModelServiceAnswer(Answer):
    """A service that uses a model."""

    name: str
    version: int = Field(description="Version of the model that the service is or was updated to.")
    alias: str | None = Field(description="The alias that it follows.")
    serving: int | None = Field(
        description="Version of the model that it serves. During an update and after a rejection"
        " it differs from `version`. Null if it serves none."
    )


class ModelAnswer(Answer):
    name: str = Field(examples=["delay"])
    count: int = Field(description="Number of versions.")
    newest: ModelVersionAnswer
    aliases: list[ModelAliasAnswer]
    services: list[ModelServiceAnswer]


class ModelPage(Answer):
    """Models by name."""

    items: list[ModelAnswer]
    next: str | None


class ModelDetailAnswer(ModelAnswer):
    versions: list[ModelVersionAnswer] = Field(description="Newest first.")
    next: str | None = Field(description="`cursor` for older versions, or null.")


class ModelOriginRequest(Request):
    run: str = Field(max_length=64)
    workflow: str = Field(max_length=100)
    task: str = Field(max_length=100)
    attempt: int = Field(ge=1, le=2**53)


class RunFilesRequest(Request):
    """Files that a task has kept."""

    run: str = Field(max_length=64)
    task: str = Field(max_length=100, description="A task, or an element such as `train.3`.")
    path: str = Field(max_length=512, description="A file or folder; `.` for all files.")
    attempt: int | None = Field(
        default=None, ge=0, le=2**31, description="Default: the last attempt that has kept files."
    )


class ModelVersionRequest(Request):
    manifest: dict[str, Any] | None = Field(
        default=None,
        description="Its files, its signature and what it needs. Required without `from_run`.",
    )
    metrics: dict[MetricName, float] = Field(
        default={}, max_length=200, description="Numbers by name.", examples=_METRICS
    )
    base: int | None = Field(
        default=None, ge=1, le=2**53, description="The version from which it was made."
    )
    alias: str | None = Field(default=None, description="An alias that names it from now on.")
    if_version: IfVersion = Field(
        default=None, description=f"{_IF_VERSION} If that does not hold, nothing is added."
    )
    origin: ModelOriginRequest | None = Field(
        default=None,
        description="The attempt that made it. For a request of an attempt with its own credential,"
        " the server knows it.",
    )
    from_run: RunFilesRequest | None = Field(
        default=None,
        description="The kept files that it consists of. Their task is its origin, and gives it"
        " its last metrics. Without a `manifest`, the server makes one of these files.",
    )
    lenient: bool = Field(default=False, description=_LENIENT)


class ModelVersionAdded(Answer):
    model: str
    version: int
    created: bool = Field(description="False if the model has had a version with this content.")
    hash: str = Field(description="SHA-256 of the manifest as it is stored.")


class ModelAliasRequest(Request):
    version: int = Field(ge=1, le=2**53)
    if_version: IfVersion = Field(default=None, description=_IF_VERSION)


class ModelAliasChanged(Answer):
    model: str
    alias: str
    version: int
    before: int | None = Field(description="The version that it named before.")


class ModelRollbackRequest(Request):
    version: int | None = Field(
        default=None, ge=1, le=2**53, description="Default: `rollback_to` of the alias."
    )
    if_version: IfVersion = Field(default=None, description=_IF_VERSION)


class ModelRolledBack(Answer):
    model: str
    alias: str
    version: int
    before: int = Field(description="The version that it named before.")
    services: list[str] = Field(description="The services that follow the alias.")
