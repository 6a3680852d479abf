"""Which of MLflow's requests are supported, and who may send them.

Rule: a request needs a role on each experiment and model that it names, directly or by an ID.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from mlflow.exceptions import MlflowException
from mlflow.protos.databricks_pb2 import PERMISSION_DENIED, RESOURCE_DOES_NOT_EXIST

from grampus.domain.access.caller import Caller, CallerKind, explain_refusal
from grampus.domain.access.roles import Role
from grampus.experiments.database import Database
from grampus.experiments.messages import writer_role

READS = frozenset({
    "GetExperiment", "GetExperimentByName", "SearchExperiments", "GetRun", "SearchRuns",
    "GetMetricHistory", "GetMetricHistoryBulkInterval", "GetLoggedModel", "SearchLoggedModels",
    "GetRegisteredModel", "SearchRegisteredModels", "GetLatestVersions", "GetModelVersion",
    "SearchModelVersions", "GetModelVersionDownloadUri", "GetModelVersionByAlias",
})  # fmt: skip
#: Tasks can't send these, as with the registry's own routes.
_DELETIONS = frozenset(
    {"DeleteRegisteredModel", "DeleteModelVersion", "DeleteRegisteredModelAlias"}
)
#: These also change the cluster's registry.
REGISTRY_WRITES = _DELETIONS | {"CreateModelVersion", "SetRegisteredModelAlias"}
WRITES = REGISTRY_WRITES | {
    "CreateExperiment", "UpdateExperiment", "DeleteExperiment", "RestoreExperiment",
    "SetExperimentTag", "DeleteExperimentTag", "CreateRun", "UpdateRun", "DeleteRun", "RestoreRun",
    "LogMetric", "LogParam", "LogBatch", "LogModel", "LogInputs", "LogOutputs", "SetTag",
    "DeleteTag", "CreateLoggedModel", "FinalizeLoggedModel", "DeleteLoggedModel",
    "SetLoggedModelTags", "DeleteLoggedModelTag", "LogLoggedModelParamsRequest",
    "CreateRegisteredModel", "UpdateRegisteredModel", "UpdateModelVersion",
    "TransitionModelVersionStage", "SetRegisteredModelTag", "DeleteRegisteredModelTag",
    "SetModelVersionTag", "DeleteModelVersionTag",
}  # fmt: skip

_EXPERIMENT = "SELECT name FROM experiments WHERE experiment_id = ?"
_RUN = "SELECT e.name FROM experiments e JOIN runs USING (experiment_id) WHERE run_uuid = ?"
_MODEL = (
    "SELECT e.name FROM experiments e JOIN logged_models USING (experiment_id) WHERE model_id = ?"
)
#: The fields with IDs, and the queries for the name of their experiment.
_IDS = {
    "experiment_id": _EXPERIMENT, "experiment_ids": _EXPERIMENT, "model_id": _MODEL,
    "run_id": _RUN, "run_ids": _RUN, "run_uuid": _RUN, "source_run_id": _RUN,
}  # fmt: skip


def check(db: Database, caller: Caller, message: Any, in_path: dict[str, str]) -> list[str]:
    """Returns the names that a request concerns. Raises MlflowException."""
    request, is_task = type(message).__name__, caller.kind is CallerKind.TASK
    if is_task and request in _DELETIONS:
        raise MlflowException(
            "tasks cannot delete models: use `grampus model delete`", PERMISSION_DENIED
        )
    role = Role.VIEWER if request in READS else writer_role(caller)
    fields = () if request == "CreateLoggedModel" else ("name", "new_name", "experiment_name")
    names = [name for field in fields if (name := getattr(message, field, ""))]
    for field, id in dict.fromkeys([*in_path.items(), *_ids(message)]):
        for name in _experiment_of(db, field, id):
            if not caller.may(Role.VIEWER, name):
                text = f"{field} {id} is in no experiment that {caller.name} may see"
                raise MlflowException(text, RESOURCE_DOES_NOT_EXIST)
            names.append(name)
    for name in names or [None]:
        if not caller.may(role, name):
            raise MlflowException(explain_refusal(caller, role, name), PERMISSION_DENIED)
    return list(dict.fromkeys(names))


def _ids(message: Any) -> Iterator[tuple[str, str]]:
    for field, value in message.ListFields():
        if field.name in _IDS:
            yield from ((field.name, id) for id in ([value] if isinstance(value, str) else value))
        elif field.name == "metrics":
            yield from (("model_id", each.model_id) for each in value)


def _experiment_of(db: Database, field: str, id: str) -> list[str]:
    if field not in _IDS:
        return []
    found = db.column(_IDS[field], id)
    if _IDS[field] is _EXPERIMENT:
        # MLflow converts some IDs with `int`, which accepts more spellings than SQLite does.
        with suppress(ValueError, OverflowError):
            found += db.column(_EXPERIMENT, int(id))
    return found
