"""Handlers that change models. Each one first checks everything that could refuse the command.

They do not depend on services. `ledger.services.models` adds the effects of their changes on
services.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

import msgspec

from grampus.domain.service import HOLDOUT_METRIC
from grampus.ledger.models.commands import (
    HASH_BYTES,
    AddModelVersion,
    AddVersionWithHoldout,
    DeleteModel,
    DeleteModelAlias,
    DeleteModelVersion,
    SetModelAlias,
)
from grampus.ledger.models.events import ModelChanged
from grampus.ledger.models.followed import (
    record_alias,
    record_version,
)
from grampus.ledger.notes.versions_kept import obsolete_versions
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal

#: Maximum number of models, and of deleted models whose version numbers stay reserved.
MAX_MODELS, MAX_DELETED = 10_000, 10_000
#: Limits of one model.
MAX_VERSIONS, MAX_ALIASES, MAX_METRICS = 10_000, 100, 200
#: A DeleteModel deletes versions until they had this number of blobs, because all later entries of
#: the log wait for it. A single version can have more.
MAX_DELETED_BLOBS = 5_000
#: Maximum number of old versions that one update deletes.
MAX_FORGOTTEN = 5
_METRICS = msgspec.json.Decoder(dict[str, float])


class _Alias(NamedTuple):
    """An alias after a command that was accepted."""

    version: int
    #: The version that it named before the command, or 0.
    before: int


def add_version(tx: RunTransaction, command: AddModelVersion) -> tuple[int, bool] | Refusal:
    """Adds a version, or returns the one with the same content."""
    model = command.model
    row = tx.db.one("SELECT version, versions FROM model WHERE name = ?", (model,))
    newest, count = row or (0, 0)
    known = tx.db.one(
        "SELECT version, metrics FROM model_version WHERE model = ? AND manifest = ?",
        (model, command.manifest),
    )
    version = newest + 1 if known is None else int(known[0])
    alias = None
    if command.alias:
        found = _check_alias(tx, model, command.alias, command.if_version, version)
        if isinstance(found, Refusal):
            return found
        alias = found
    metrics = command.metrics if known is None else _METRICS.decode(known[1]) | command.metrics
    if refusal := _check_limits(tx, model, metrics, count + (known is None)):
        return refusal
    if known is None:
        _insert(tx, command, version)
    elif (encoded := _encode_metrics(metrics)) != known[1]:
        tx.db.execute(
            "UPDATE model_version SET metrics = ? WHERE model = ? AND version = ?",
            (encoded, model, version),
        )
        _emit(tx, command, "measured", version)
    record_version(tx, model, version, is_new=known is None)
    if isinstance(command, AddVersionWithHoldout) and _await_score(tx, command, version) and known:
        _emit(tx, command, "measured", version)
    if alias is not None:
        _store_alias(tx, command, command.alias, alias)
    return version, known is None


def _await_score(tx: RunTransaction, command: AddModelVersion, version: int) -> bool:
    """Returns False if the version has its score, or is waiting for it already."""
    row = tx.db.one(
        "UPDATE model_version SET holdout_at = ?, holdout_note = '' WHERE model = ? AND version = ?"
        " AND (holdout_at IS NULL OR holdout_note != '' AND NOT instr(metrics, ?)) RETURNING 1",
        (command.at, command.model, version, f'"{HOLDOUT_METRIC}'.encode()),
    )
    return row is not None


def add_score(
    tx: RunTransaction, at: int, model: str, version: int, metrics: dict[str, float], note: str
) -> None:
    """Adds the metrics that the version doesn't have yet, if it has room for them. The note
    replaces an earlier one only if there is such a metric."""
    where, key = "WHERE model = ? AND version = ?", (model, version)
    row = tx.db.one(f"SELECT metrics, holdout_note FROM model_version {where}", key)
    if row is None:
        return
    stored, earlier_note = row
    merged = metrics | _METRICS.decode(stored)
    encoded = _encode_metrics(merged) if len(merged) <= MAX_METRICS else stored
    if encoded != stored or not earlier_note:
        sql = f"UPDATE model_version SET metrics = ?, holdout_note = ? {where}"
        tx.db.execute(sql, (encoded, note, *key))
        tx.emit(
            ModelChanged, at=at, model=model, change="measured", version=version, alias="",
            by="Grampus",
        )  # fmt: skip


def _check_limits(
    tx: RunTransaction, model: str, metrics: dict[str, float], versions: int
) -> Refusal | None:
    if len(metrics) > MAX_METRICS:
        return Refusal("too-many", f"a version has at most {MAX_METRICS} metrics")
    if versions > MAX_VERSIONS:
        text = f"{model} has {MAX_VERSIONS} versions, which is the limit: delete some"
        return Refusal("too-many", text)
    if versions == 1 and tx.db.value("SELECT count(*) FROM model") >= MAX_MODELS:
        count: int = tx.db.value("SELECT count(*) FROM model WHERE versions > 0")
        if count >= MAX_MODELS:
            text = f"there are {MAX_MODELS} models, which is the limit: delete some"
            return Refusal("too-many", text)
    return None


def _encode_metrics(metrics: dict[str, float]) -> bytes:
    return msgspec.json.encode(metrics, order="sorted")


def _insert(tx: RunTransaction, command: AddModelVersion, version: int) -> None:
    model, at = command.model, command.at
    origin = None if command.origin is None else msgspec.json.encode(command.origin)
    tx.db.execute(
        "INSERT INTO model (name, version, versions, created) VALUES (?, ?, 1, ?) ON CONFLICT"
        " (name) DO UPDATE SET version = excluded.version, versions = versions + 1,"
        " created = excluded.created",
        (model, version, at),
    )
    tx.db.execute(
        "INSERT INTO model_version (model, version, manifest, format, files, size, base, metrics,"
        " origin, author, created, learned) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (
            model, version, command.manifest, command.format, command.files, command.size,
            command.base, _encode_metrics(command.metrics), origin, command.by, at,
            int(command.learned),
        ),
    )  # fmt: skip
    blobs = {command.manifest: None}
    for start in range(0, len(command.blobs), HASH_BYTES):
        blobs[command.blobs[start : start + HASH_BYTES].hex()] = None
    tx.db.executemany(
        "INSERT INTO model_blob (hash, model, version) VALUES (?, ?, ?)",
        [(hash, model, version) for hash in blobs],
    )
    _emit(tx, command, "added", version)


def forget_updates(tx: RunTransaction, model: str, used: Collection[int]) -> None:
    """Deletes old versions that were made by incremental updates, because each of them has all
    files of the model. Versions that are in `used` stay, and those that aliases and unfinished runs
    use."""
    made = tx.db.query(
        "SELECT version, created FROM model_version WHERE model = ? AND learned"
        " ORDER BY version DESC",
        (model,),
    )
    deleted = 0
    for version in obsolete_versions(made):
        if version in used or _find_alias(tx, model, version) is not None:
            continue
        if _check_runs(tx, model, version, version) is None:
            _delete_versions(tx, model, version, version)
            deleted += 1
        if deleted == MAX_FORGOTTEN:
            break


def set_alias(tx: RunTransaction, command: SetModelAlias) -> int | Refusal:
    """Makes an alias name a version."""
    if not _has_version(tx, command.model, command.version):
        return _no_version(tx, command.model, command.version)
    alias = _check_alias(tx, command.model, command.alias, command.if_version, command.version)
    if isinstance(alias, Refusal):
        return alias
    _store_alias(tx, command, command.alias, alias)
    return alias.before


def _check_alias(
    tx: RunTransaction, model: str, alias: str, if_version: int | None, version: int
) -> _Alias | Refusal:
    """Returns the alias as it is when it names `version`, or why the change is refused."""
    before = _named_by(tx, model, alias)
    if before != version and if_version not in (None, before):
        return _moved(model, alias, before)
    if not before:
        count = tx.db.value("SELECT count(*) FROM model_alias WHERE model = ?", (model,))
        if count >= MAX_ALIASES:
            text = f"{model} has {MAX_ALIASES} aliases, which is the limit: delete some"
            return Refusal("too-many", text)
    return _Alias(version, before)


def _moved(model: str, alias: str, now: int) -> Refusal:
    state = f"{model}@{alias} is version {now}" if now else f"there is no alias {model}@{alias}"
    return Refusal("condition", state)


def _named_by(tx: RunTransaction, model: str, alias: str) -> int:
    """Returns the version that an alias names, or 0."""
    version: int | None = tx.db.value(
        "SELECT version FROM model_alias WHERE model = ? AND alias = ?", (model, alias)
    )
    return version or 0


def _store_alias(
    tx: RunTransaction, command: AddModelVersion | SetModelAlias, name: str, alias: _Alias
) -> None:
    if alias.version == alias.before:
        record_alias(tx, command.model, name, is_new=False)
        return
    tx.db.execute(
        "INSERT OR REPLACE INTO model_alias (model, alias, version, before, changed, author)"
        " VALUES (?, ?, ?, ?, ?, ?)",
        (command.model, name, alias.version, alias.before or None, command.at, command.by),
    )
    record_alias(tx, command.model, name, is_new=True)
    _emit(tx, command, "alias", alias.version, name)


def delete_alias(tx: RunTransaction, command: DeleteModelAlias) -> int | Refusal:
    """Deletes an alias."""
    version = _named_by(tx, command.model, command.alias)
    if not version:
        return Refusal("not-found", f"there is no alias {command.model}@{command.alias}")
    if command.if_version not in (None, version):
        return _moved(command.model, command.alias, version)
    tx.db.execute(
        "DELETE FROM model_alias WHERE model = ? AND alias = ?", (command.model, command.alias)
    )
    tx.db.execute(
        "DELETE FROM model_alias_past WHERE model = ? AND alias = ?",
        (command.model, command.alias),
    )
    _emit(tx, command, "alias-deleted", version, command.alias)
    return version


def delete_version(tx: RunTransaction, command: DeleteModelVersion) -> str | Refusal:
    """Deletes a version that no alias and no unfinished run uses."""
    model, version = command.model, command.version
    if not _has_version(tx, model, version):
        return _no_version(tx, model, version)
    alias = _find_alias(tx, model, version)
    if alias is not None:
        text = f"{model}@{alias} is version {version}: give the alias another version, or delete it"
        return Refusal("conflict", text)
    if refusal := _check_runs(tx, model, version, version):
        return refusal
    _delete_versions(tx, model, version, version)
    _emit(tx, command, "deleted", version)
    return "deleted"


def delete_model(tx: RunTransaction, command: DeleteModel) -> int | Refusal:
    """Deletes a model, or only its oldest versions if it has many."""
    model = command.model
    newest = tx.db.value("SELECT version FROM model WHERE name = ? AND versions > 0", (model,))
    if newest is None:
        return _no_model(model)
    if refusal := _check_runs(tx, model, 0, newest):
        return refusal
    tx.db.execute("DELETE FROM model_alias WHERE model = ?", (model,))
    tx.db.execute("DELETE FROM model_alias_past WHERE model = ?", (model,))
    last = tx.db.value(
        "SELECT version FROM model_blob WHERE model = ? ORDER BY version LIMIT 1 OFFSET ?",
        (model, MAX_DELETED_BLOBS),
    )
    first = tx.db.value("SELECT min(version) FROM model_version WHERE model = ?", (model,))
    left = _delete_versions(tx, model, first, newest if last is None else max(first, last - 1))
    _emit(tx, command, "deleted", 0)
    return left


def _delete_versions(tx: RunTransaction, model: str, first: int, last: int) -> int:
    """Deletes the versions from `first` to `last`. Returns how many the model still has."""
    where = (model, first, last)
    tx.db.execute("DELETE FROM model_blob WHERE model = ? AND version BETWEEN ? AND ?", where)
    # After this, a retry of a finished run looks up the name of its model again.
    tx.db.execute("DELETE FROM run_model WHERE model = ? AND version BETWEEN ? AND ?", where)
    tx.db.execute("DELETE FROM model_version WHERE model = ? AND version BETWEEN ? AND ?", where)
    left: int = tx.db.value("SELECT count(*) FROM model_version WHERE model = ?", (model,))
    tx.db.execute("UPDATE model SET versions = ? WHERE name = ?", (left, model))
    if not left:
        tx.db.execute(
            "DELETE FROM model WHERE name IN (SELECT name FROM model WHERE versions = 0"
            " ORDER BY created DESC, name DESC LIMIT -1 OFFSET ?)",
            (MAX_DELETED,),
        )
    return left


def _check_runs(tx: RunTransaction, model: str, first: int, last: int) -> Refusal | None:
    """Returns a Refusal if a run that is not finished uses one of these versions."""
    found = tx.db.one(
        "SELECT m.run, m.version FROM run_model m JOIN run r ON r.id = m.run"
        " WHERE m.model = ? AND m.version BETWEEN ? AND ? AND r.ended IS NULL"
        " ORDER BY m.version, m.run LIMIT 1",
        (model, first, last),
    )
    if found is None:
        return None
    run, version = found
    return Refusal("conflict", f"run {run} uses {model}@{version}, and is not finished")


def _find_alias(tx: RunTransaction, model: str, version: int) -> str | None:
    """Returns an alias that names the version, or None."""
    alias: str | None = tx.db.value(
        "SELECT alias FROM model_alias WHERE model = ? AND version = ? ORDER BY alias LIMIT 1",
        (model, version),
    )
    return alias


def _has_version(tx: RunTransaction, model: str, version: int) -> bool:
    found = tx.db.one(
        "SELECT 1 FROM model_version WHERE model = ? AND version = ?", (model, version)
    )
    return found is not None


def _no_version(tx: RunTransaction, model: str, version: int) -> Refusal:
    if not tx.db.value("SELECT versions FROM model WHERE name = ?", (model,)):
        return _no_model(model)
    return Refusal("not-found", f"model {model} has no version {version}")


def _no_model(model: str) -> Refusal:
    return Refusal("not-found", f"there is no model {model}")


def _emit(
    tx: RunTransaction,
    command: AddModelVersion | SetModelAlias | DeleteModelAlias | DeleteModelVersion | DeleteModel,
    change: str,
    version: int,
    alias: str = "",
) -> None:
    tx.emit(
        ModelChanged, at=command.at, model=command.model, change=change, version=version,
        alias=alias, by=command.by,
    )  # fmt: skip
