"""Shows the cluster's registry in MLflow's tables.

The ledger decides which versions and aliases exist. MLflow's tables add descriptions, tags, stages
and the run that a version comes from.
"""

from __future__ import annotations

import re
from typing import Any

from mlflow.entities.model_registry.model_version_stages import STAGE_DELETED_INTERNAL
from mlflow.exceptions import MlflowException
from mlflow.protos.databricks_pb2 import INVALID_PARAMETER_VALUE, NOT_IMPLEMENTED

from grampus.domain.access.caller import Caller
from grampus.domain.access.roles import Role
from grampus.domain.flow.elements import is_task_or_element
from grampus.domain.model import ModelOrigin
from grampus.domain.validation.model import check_alias, check_model_name
from grampus.experiments.database import Database
from grampus.experiments.messages import (
    ARTIFACTS,
    REGISTRY_FOLDER,
    RegistryChange,
    VersionMetrics,
    writer_role,
)
from grampus.ids import is_name, is_run_id
from grampus.ledger.experiments.queries import Registry

LIVE = f"current_stage != '{STAGE_DELETED_INTERNAL}'"
_VERSION = "name = ? AND version = ?"
_RUN_ARTIFACT = re.compile(ARTIFACTS + r"\d+/([0-9a-f]{32})/artifacts/(.+)")
#: The limit of the API for the metrics of a version.
MAX_METRICS = 200
_SOURCE_RUN = "SELECT source_run_id FROM logged_models WHERE model_id = ?"
_LOGGED_MODEL = re.compile(r"(?:^models:|/models)/(m-[0-9a-f]{32})(?:/|$)")
_RUN_TAGS = "SELECT key, value FROM tags WHERE run_uuid = ?"
_MODEL_TAGS = "SELECT tag_key, tag_value FROM logged_model_tags WHERE model_id = ?"
_HAS_ENDED = "SELECT 1 FROM runs WHERE run_uuid = ? AND status NOT IN ('RUNNING', 'SCHEDULED')"
#: The last version of each name, without copies of other versions, the newest first.
_VERSIONS_OF_RUN = (
    "SELECT name, version, source, max(creation_time) AS at FROM model_versions WHERE run_id = ?"
    f" AND {LIVE} AND source NOT LIKE 'models:/%/%' GROUP BY name ORDER BY at DESC LIMIT 20"
)
_LOGGED_AT = "SELECT creation_timestamp_ms FROM logged_models WHERE artifact_location = ?"
_METRICS = (
    "SELECT key, value FROM latest_metrics WHERE run_uuid = ? AND NOT is_nan"
    " AND key NOT LIKE 'system/%' ORDER BY key"
)
_ATTEMPT = re.compile(r"[1-9][0-9]{0,8}")
#: The metrics whose last value in a run belongs only to other models.
_OF_OTHER_MODELS = (
    "SELECT key FROM latest_metrics JOIN logged_model_metrics ON run_id = run_uuid"
    " AND (metric_name, metric_step, metric_timestamp_ms) = (key, step, timestamp)"
    " AND metric_value = value WHERE run_uuid = ? GROUP BY key HAVING NOT max(model_id = ?)"
)
_OF_MODEL = (
    "SELECT metric_name, metric_value FROM logged_model_metrics WHERE run_id = ? AND model_id = ?"
    " ORDER BY metric_step, metric_timestamp_ms"
)
_TABLES = (
    "registered_model_aliases", "model_version_tags", "model_versions", "registered_model_tags",
    "registered_models",
)  # fmt: skip


def reconcile(db: Database, registry: Registry) -> None:
    sql = db.sql
    wanted = {(name, version): created for name, version, created in registry.versions}
    present = set(sql.execute(f"SELECT name, version FROM model_versions WHERE {LIVE}"))
    for name in {name for name, _ in present} - {name for name, _ in wanted}:
        _delete_model(db, name)
    for table in ("model_version_tags", "model_versions"):
        sql.executemany(f"DELETE FROM {table} WHERE {_VERSION}", present - wanted.keys())
    for name, version in sorted(wanted.keys() - present):
        sql.execute(
            "INSERT OR IGNORE INTO registered_models (name, creation_time, last_updated_time)"
            " VALUES (?, ?, ?)",
            (name, wanted[name, version], wanted[name, version]),
        )
        _add_version(db, name, version, wanted[name, version], "None")
    aliases = set(sql.execute("SELECT name, alias, version FROM registered_model_aliases"))
    sql.executemany(
        "DELETE FROM registered_model_aliases WHERE name = ? AND alias = ? AND version = ?",
        aliases - set(registry.aliases),
    )
    sql.executemany(
        "INSERT INTO registered_model_aliases (name, alias, version) VALUES (?, ?, ?)",
        sorted(set(registry.aliases) - aliases),
    )


def _add_version(db: Database, name: str, version: int, created: int, stage: str) -> None:
    db.sql.execute(
        "INSERT OR IGNORE INTO model_versions"
        " (name, version, creation_time, last_updated_time, current_stage, source, status)"
        " SELECT name, ?, ?, ?, ?, ?, 'READY' FROM registered_models WHERE name = ?",
        (version, created, created, stage, _address(name, version), name),
    )


def _delete_model(db: Database, name: str) -> None:
    for table in _TABLES:
        db.sql.execute(f"DELETE FROM {table} WHERE name = ?", (name,))


def _address(name: str, version: int) -> str:
    return f"{ARTIFACTS}{REGISTRY_FOLDER}/{name}/{version}"


def prepare(db: Database, registry: Registry, caller: Caller, message: Any) -> None:
    """Prepares the tables for a request. Raises MlflowException if the registry can't follow it."""
    reconcile(db, registry)
    problems = []
    match type(message).__name__:
        case "SearchRegisteredModels" | "SearchModelVersions":
            for name in db.column("SELECT name FROM registered_models"):
                if not caller.may(Role.VIEWER, name):
                    _delete_model(db, name)  # Nothing that a search changes is kept.
        case "CreateRegisteredModel":
            if any(tag.key == "mlflow.prompt.is_prompt" for tag in message.tags):
                raise MlflowException("Grampus doesn't support MLflow's prompts", NOT_IMPLEMENTED)
            problems = check_model_name(message.name, "name")
        case "SetRegisteredModelAlias":
            problems = check_alias(message.alias, "alias")
        case "CreateModelVersion":
            # MLflow counts on from its highest row, which must be the ledger's highest number.
            newest = registry.newest.get(message.name, 0)
            for table in ("model_version_tags", "model_versions"):
                db.sql.execute(
                    f"DELETE FROM {table} WHERE name = ? AND version > ?", (message.name, newest)
                )
            _add_version(db, message.name, newest, 0, STAGE_DELETED_INTERNAL)
    if problems:
        raise MlflowException(f"in Grampus, {problems[0].message}", INVALID_PARAMETER_VALUE)


def consequence(db: Database, registry: Registry, message: Any) -> RegistryChange | None:
    """Returns what the ledger has to do after MLflow has accepted a request."""
    request, name, alias = type(message).__name__, message.name, getattr(message, "alias", "")
    match request:
        case "CreateModelVersion":
            version = registry.newest.get(name, 0) + 1
            (location,) = db.column(
                f"SELECT storage_location FROM model_versions WHERE {_VERSION}", name, version
            )
            source = _resolve(db, location)
            model = getattr(message, "model_id", "") or _logged_model(source)
            run = message.run_id or _source_run(db, model)
            db.sql.execute(
                f"UPDATE model_versions SET storage_location = ? WHERE {_VERSION}",
                (_address(name, version), name, version),
            )
            return RegistryChange(
                request, name, version, source=source, metrics=_last_metrics(db, run, model),
                origin=_origin(db, _MODEL_TAGS, model) or _origin(db, _RUN_TAGS, run),
            )  # fmt: skip
        case "DeleteRegisteredModel" if all(each[0] != name for each in registry.versions):
            return None
        case "DeleteRegisteredModelAlias" if all(
            each[:2] != (name, alias) for each in registry.aliases
        ):
            return None
    return RegistryChange(request, name, int(getattr(message, "version", 0)), alias)


def late_metrics(db: Database, caller: Caller, message: Any) -> list[VersionMetrics]:
    """Returns the metrics of a run that a request ends, for the versions of the model that was
    registered last. Scripts often evaluate a model after they have registered it."""
    run = message.run_id or message.run_uuid
    rows = db.sql.execute(_VERSIONS_OF_RUN, (run,)).fetchall()
    if not (rows and db.column(_HAS_ENDED, run)):
        return []
    newest = rows[0][2]
    address = _resolve(db, newest)
    metrics = _last_metrics(db, run, _logged_model(address))
    # Until this model was logged, `runs:/ID/NAME` stood for an earlier one.
    since = max(db.column(_LOGGED_AT, address), default=0) if address != newest else 0
    return [
        VersionMetrics(name, version, metrics)
        for name, version, source, at in rows
        if metrics and source == newest and at >= since and caller.may(writer_role(caller), name)
    ]


def _logged_model(address: str) -> str:
    match = _LOGGED_MODEL.search(address)
    return match[1] if match else ""


def _source_run(db: Database, model: str) -> str:
    return "".join(filter(None, db.column(_SOURCE_RUN, model)))


def _origin(db: Database, query: str, id: str) -> ModelOrigin | None:
    tags = dict(db.sql.execute(query, (id,)))
    job, workflow, task, attempt = (
        tags.get(f"grampus.{name}") or "" for name in ("run", "workflow", "task", "attempt")
    )
    # Anybody who may write to the run can set these tags.
    if is_run_id(job) and is_name(workflow) and is_task_or_element(task):
        return ModelOrigin(job, workflow, task, int(attempt) if _ATTEMPT.fullmatch(attempt) else 1)
    return None


def _last_metrics(db: Database, run: str, model: str) -> dict[str, float]:
    """Returns the last values of the run that has made a model, as far as a version takes them.
    Where that value describes another model of the run, this model's own counts."""
    rows = db.sql.execute(_METRICS, (run,)).fetchall()
    if model and (foreign := set(db.column(_OF_OTHER_MODELS, run, model))):
        own = dict(db.sql.execute(_OF_MODEL, (run, model)))
        rows = [(key, own.get(key) if key in foreign else value) for key, value in rows]
        rows = [row for row in rows if row[1] is not None]
    # `best_loss` matters more than `trial-7/loss`.
    rows.sort(key=lambda row: row[0].count("/"))
    return dict(rows[:MAX_METRICS])


def _resolve(db: Database, source: str) -> str:
    """Returns the address of the files that `runs:/ID/NAME` stands for. The same name below the
    run's `artifact_uri` counts too, although MLflow 3 no longer stores models there."""
    if source.startswith("runs:/"):
        run, _, path = source.removeprefix("runs:/").strip("/").partition("/")
    elif match := _RUN_ARTIFACT.fullmatch(source.rstrip("/")):
        run, path = match.groups()
    else:
        return source
    found: list[str] = db.column(
        "SELECT artifact_location FROM logged_models WHERE source_run_id = ? AND name = ?"
        " AND lifecycle_stage = 'active' ORDER BY creation_timestamp_ms DESC",
        run, path,
    )  # fmt: skip
    found += db.column("SELECT artifact_uri || '/' || ? FROM runs WHERE run_uuid = ?", path, run)
    return found[0] if found else source
