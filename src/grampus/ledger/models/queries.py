"""Queries about models, for `RunReaders.query`."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.model import ModelOrigin, read_reference
from grampus.domain.service import describe_rejection
from grampus.ledger.models.followed import (
    explain_unfollowed,
)
from grampus.ledger.models.rejections import Definitions, find_rejection
from grampus.ledger.runs.queries.queries import RunQueries

_VERSION = """
SELECT model, version, manifest, format, files, size, base, metrics, origin, author, created
FROM model_version
"""
_METRICS = msgspec.json.Decoder(dict[str, float])
_ORIGIN = msgspec.json.Decoder(ModelOrigin)


class ModelVersionView(Struct, frozen=True):
    model: str
    version: int
    #: Hash of the blob with the manifest.
    manifest: str
    format: str
    #: Number of files, and their total size in bytes.
    files: int
    size: int
    #: The version from which it was made, or None.
    base: int | None
    metrics: dict[str, float]
    #: The attempt that made it, or None.
    origin: ModelOrigin | None
    author: str
    #: Wall ms.
    created: int


class AliasView(Struct, frozen=True):
    alias: str
    version: int
    #: The version that it named before, or None.
    before: int | None
    changed: int
    author: str
    #: 1 if its last change was a rollback.
    rolled_back: int = 0


class ModelView(Struct, frozen=True):
    name: str
    #: Number of versions.
    versions: int
    newest: ModelVersionView
    aliases: tuple[AliasView, ...]


def list_models(
    queries: RunQueries, limit: int, after: str = "", visible: Visible = ALL_NAMES
) -> list[ModelView]:
    """Returns models by name, beginning after the name `after`."""
    db = queries.database
    with db.transaction():
        rows = db.query(
            "SELECT name, versions FROM model WHERE name > ? AND versions > 0"
            f" AND {visible.sql('name')} ORDER BY name LIMIT ?",
            (after, limit),
        )
        return [_model(queries, name, versions) for name, versions in rows]


def read_model(queries: RunQueries, name: str) -> ModelView | None:
    """Returns the model, or None."""
    db = queries.database
    with db.transaction():
        count = db.value("SELECT versions FROM model WHERE name = ?", (name,))
        return _model(queries, name, count) if count else None


def _model(queries: RunQueries, name: str, versions: int) -> ModelView:
    db = queries.database
    newest = db.one(f"{_VERSION} WHERE model = ? ORDER BY version DESC LIMIT 1", (name,))
    aliases = db.query(
        "SELECT alias, version, before, changed, author, rolled_back FROM model_alias"
        " WHERE model = ? ORDER BY alias",
        (name,),
    )
    return ModelView(name, versions, _version(newest), tuple(AliasView(*row) for row in aliases))


def list_versions(
    queries: RunQueries, model: str, limit: int, before: int | None = None
) -> list[ModelVersionView]:
    """Returns versions of a model, newest first, beginning before the number `before`."""
    rows = queries.database.query(
        f"{_VERSION} WHERE model = ? AND version < ? ORDER BY version DESC LIMIT ?",
        (model, 2**62 if before is None else before, limit),
    )
    return [_version(row) for row in rows]


def read_version(queries: RunQueries, model: str, which: int | str) -> ModelVersionView | None:
    """Returns the version with the number `which`, or the one that the alias `which` names, or
    None."""
    is_alias = isinstance(which, str)
    number = "(SELECT version FROM model_alias WHERE model = ?1 AND alias = ?2)"
    row = queries.database.one(
        f"{_VERSION} WHERE model = ?1 AND version = {number if is_alias else '?2'}", (model, which)
    )
    return None if row is None else _version(row)


def version_files(queries: RunQueries, model: str, version: int) -> tuple[str, int, str] | None:
    """Returns model, version and hash of the manifest, or None if there is no such version."""
    found: tuple[str, int, str] | None = queries.database.one(
        "SELECT model, version, manifest FROM model_version WHERE model = ? AND version = ?",
        (model, version),
    )
    return found


def run_model(queries: RunQueries, run: str, index: int) -> tuple[str, int, str] | None:
    """Returns model, version and hash of the manifest that a task of a run applies. Returns None if
    the model did not exist when the run was created."""
    found: tuple[str, int, str] | None = queries.database.one(
        "SELECT v.model, v.version, v.manifest FROM run_model m JOIN model_version v"
        " ON v.model = m.model AND v.version = m.version WHERE m.run = ? AND m.task = ?",
        (run, index),
    )
    return found


def explain_rejection(queries: RunQueries, model: str, workflow: str = "") -> str:
    """Returns why a task of `workflow` does not get a model such as `delay@prod`, or ""."""
    reference = read_reference(model)
    if reference is None:
        return ""
    if workflow and (why := explain_unfollowed(queries.database, reference, workflow)):
        return why
    found = find_rejection(Definitions.of(queries), reference.model, reference.alias)
    return "" if found is None else describe_rejection(reference, found.version, found.text)


def _version(row: tuple[Any, ...]) -> ModelVersionView:
    model, version, manifest, format, files, size, base, metrics, origin, author, created = row
    return ModelVersionView(
        model, version, manifest, format, files, size, base, _METRICS.decode(metrics),
        None if origin is None else _ORIGIN.decode(origin), author, created,
    )  # fmt: skip
