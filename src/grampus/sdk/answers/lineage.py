"""Answers about the lineage of models."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class SourceTask(Struct, frozen=True, kw_only=True):
    """A task that has contributed to a model. `size` and `hash` describe its result."""

    name: str
    size: int
    hash: str


class SourceInput(Struct, frozen=True, kw_only=True):
    """Data that a run has read.

    `kind`: `artifact` of MLflow, `folder` of stored files, or `declared` with `mlflow.log_input`.
    `digest`, `source`: MLflow's digest of a declared input, and its address.
    """

    kind: str
    name: str
    digest: str
    source: str


class SourceRun(Struct, frozen=True, kw_only=True):
    """A run that has contributed to a model.

    `feeds`: the run to which it has contributed; "" for the training run.
    `relation`: `trained`, `read`, `awaited`, `started`, `called` or `reused`.
    `dirty`: True if its code had changes that weren't committed.
    `models`: the versions that its tasks have applied or read.
    `datasets`, `wrote`: the versions of datasets that they have read and added, such as `shop@41`.
    `packages`, `image`: what the training task ran with.
    `is_cut`: True if a limit has left out tasks, data or earlier runs.
    """

    run: str
    workflow: str
    version: int
    created: datetime
    relation: str
    feeds: str
    commit: str
    branch: str
    dirty: bool
    tasks: list[SourceTask]
    models: list[str]
    packages: list[str]
    image: str
    is_cut: bool
    is_deleted: bool
    datasets: list[str] = []
    wrote: list[str] = []
    inputs: list[SourceInput] = []


class Promotion(Struct, frozen=True, kw_only=True):
    """A move of an alias to a version."""

    alias: str
    at: datetime
    by: str


class ServedPeriod(Struct, frozen=True, kw_only=True):
    """A period in which a service had a version. `canary`: it was being rolled out."""

    service: str
    model: str
    version: int
    alias: str
    canary: bool
    began: datetime
    ended: datetime | None
    promoted_by: str


class Lineage(Struct, frozen=True, kw_only=True):
    """Where a version comes from, and where it was served. `hidden` counts the runs that you may
    not see. `source` is the hub repository and commit that it was downloaded from."""

    model: str
    version: int
    runs: list[SourceRun]
    hidden: int
    promotions: list[Promotion]
    periods: list[ServedPeriod]
    source: str = ""


class Descendant(Struct, frozen=True, kw_only=True):
    """A version that comes from a run. `trained`: that run has made it. `services` have it now."""

    model: str
    version: int
    trained: bool
    aliases: list[str]
    services: list[str]
