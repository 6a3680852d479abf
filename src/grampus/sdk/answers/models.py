"""Defines the answers about models, their versions and aliases."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from msgspec import Struct


class AddedModel(Struct, frozen=True, kw_only=True):
    """The result of adding a model. Its text names the version: `delay@3`.

    `created`: False if the model had a version with the same content already.
    `format`: onnx, mlflow, sklearn, callable, huggingface or files.
    `size`: of all files, in bytes.
    `notes`: what you should know although the model was added.
    """

    model: str
    version: int
    created: bool
    format: str = ""
    size: int = 0
    hash: str = ""
    notes: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.model}@{self.version}"


class ModelUpdate(Struct, frozen=True, kw_only=True):
    """The result of an incremental update.

    `model`: the version that the alias names now, such as `delay@4`.
    `changed`: whether that is a new version. `reason`: why not.
    `metric`: by what the versions were compared: `balanced_accuracy` or `r2`. `before`, `after`:
        the values, or None without a hold-out.
    """

    model: str
    changed: bool
    reason: str = ""
    metric: str = ""
    before: float | None = None
    after: float | None = None


class ModelOrigin(Struct, frozen=True, kw_only=True):
    """The attempt of a task that has made a version."""

    run: str
    workflow: str
    task: str
    attempt: int


class ModelVersion(Struct, frozen=True, kw_only=True):
    """A version of a model.

    `hash`: SHA-256 of its manifest. Equal content has the same.
    `base`: the version that an incremental update has changed, or None.
    `author`: who has added it. `origin`: the attempt that has, or None for a person.
    `aliases`: those that name this version.
    `manifest`: its files, its signature and what it needs; None in a list of versions.
    `rejected`: if you asked for an alias whose version a service has rejected or rolled back, why
        batch jobs must not use it.
    `holdout`: its score beside the live version's, or why it has none; "" in a list.
    `lenient`: whether it was added with that option; False in a list.
    """

    model: str
    version: int
    hash: str
    format: str
    files: int
    size: int
    metrics: dict[str, float]
    author: str
    created: datetime
    base: int | None = None
    origin: ModelOrigin | None = None
    aliases: tuple[str, ...] = ()
    manifest: dict[str, Any] | None = None
    rejected: str = ""
    holdout: str = ""
    lenient: bool = False

    def __str__(self) -> str:
        return f"{self.model}@{self.version}"


class ModelAlias(Struct, frozen=True, kw_only=True):
    """A name for a version, which can change.

    `before`: the version that it named before, or None. `rolled_back`: whether a rollback moved it.
    `rejected`: which service has rejected or rolled back its version, or "".
    `rollback_to`: the version to which a rollback would move it; None if there is none, and in a
        list of models.
    """

    alias: str
    version: int
    changed: datetime
    author: str
    before: int | None = None
    rolled_back: bool = False
    rejected: str = ""
    rollback_to: int | None = None


class ModelRollback(Struct, frozen=True, kw_only=True):
    """An alias went back from the version `before` to `version`, with its `services`."""

    model: str
    alias: str
    version: int
    before: int
    services: tuple[str, ...] = ()


class ModelService(Struct, frozen=True, kw_only=True):
    """A service that uses a model. `alias`: the one that it follows, or None.

    `version`: the version of the model that it is or was updated to. `serving`: the one that it
        serves, or None.
    """

    name: str
    version: int
    alias: str | None = None
    serving: int | None = None


class ModelInfo(Struct, frozen=True, kw_only=True):
    """A model with its aliases.

    `count`: how many versions it has. `newest`: the one that was added last.
    `services`: those that use it.
    """

    name: str
    count: int
    newest: ModelVersion
    aliases: tuple[ModelAlias, ...] = ()
    services: tuple[ModelService, ...] = ()
