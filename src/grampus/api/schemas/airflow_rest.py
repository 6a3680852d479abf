"""The bodies of Airflow's REST API. Versions 1 and 2 name some fields differently."""

from __future__ import annotations

import uuid
from datetime import datetime
from typing import Annotated, Any

from pydantic import AwareDatetime, ConfigDict, Field

from grampus.api.schemas.base import Request
from grampus.domain.airflow.dates import to_datetime
from grampus.domain.airflow.requests import TaskStatus
from grampus.domain.airflow.run_search import ListedRun
from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.domain.workflow import Task

_Time = Annotated[AwareDatetime, Field(strict=False)]
#: Version 2 always has these fields, but they may be null.
_NULL_IN_RUNS = (
    "triggered_by", "triggering_user_name", "bundle_version", "partition_key", "partition_date",
)  # fmt: skip
_NULL_IN_INSTANCES = (
    "hostname", "unixname", "queue", "priority_weight", "operator_name", "queued_when",
    "scheduled_when", "pid", "executor", "note", "rendered_map_index", "trigger", "triggerer_job",
    "dag_version",
)  # fmt: skip


class TriggerRequest(Request):
    dag_run_id: str | None = None
    conf: dict[str, Any] | None = None
    logical_date: _Time | None = None
    execution_date: _Time | None = None
    run_after: Annotated[datetime, Field(strict=False)] | None = None
    data_interval_start: _Time | None = None
    data_interval_end: _Time | None = None
    note: str | None = None
    partition_key: str | None = None


class DatasetEventRequest(Request):
    dataset_uri: str
    extra: dict[str, Any] | None = None


class AssetEventRequest(Request):
    asset_id: int
    extra: dict[str, Any] | None = None
    partition_key: str | None = None


class PasswordRequest(Request):
    model_config = ConfigDict(hide_input_in_errors=True)

    username: str = ""
    password: str


def run_fields(api: str, dag_id: str, run: ListedRun, conf: dict[str, Any]) -> dict[str, Any]:
    dates = run.dates
    shared = {
        "dag_id": dag_id,
        "dag_run_id": dates.run_id,
        "state": run.state,
        "run_type": dates.run_type,
        "conf": hide_passwords(conf),
        "logical_date": _text(dates.logical_date),
        "data_interval_start": _text(dates.data_interval_start),
        "data_interval_end": _text(dates.data_interval_end),
        "start_date": _text(run.started),
        "end_date": _text(run.ended),
        "last_scheduling_decision": None,
        "note": None,
    }
    if api == "v1":
        is_external = dates.run_type == "manual"
        return shared | {"execution_date": shared["logical_date"], "external_trigger": is_external}
    return shared | {
        "dag_display_name": dag_id,
        "run_after": _text(dates.run_after),
        "queued_at": _text(run.created),
        "duration": _seconds(run.started, run.ended),
        "dag_versions": [],
        **dict.fromkeys(_NULL_IN_RUNS),
    }


def instance_fields(
    api: str, dag_id: str, run: ListedRun, task: Task, status: TaskStatus
) -> dict[str, Any]:
    assert task.airflow is not None
    shared = {
        "dag_id": dag_id,
        "dag_run_id": run.dates.run_id,
        "task_id": status.task_id,
        "task_display_name": status.task_id,
        "map_index": status.index,
        "state": None if status.state == "none" else status.state,
        "start_date": _text(status.started),
        "end_date": _text(status.ended),
        "duration": _seconds(status.started, status.ended),
        "try_number": status.tries,
        "max_tries": task.retry.max,
        "operator": task.airflow.operator,
        "pool": task.pool.pool if task.pool else "default_pool",
        "pool_slots": task.pool.places if task.pool else 1,
        "executor_config": "{}",
    }
    if api == "v1":
        return shared | {"execution_date": _text(run.dates.logical_date or run.dates.run_after)}
    return shared | {
        "id": str(uuid.uuid5(uuid.NAMESPACE_OID, f"{run.id} {status.task_id} {status.index}")),
        "dag_display_name": dag_id,
        "logical_date": _text(run.dates.logical_date),
        "run_after": _text(run.dates.run_after),
        **dict.fromkeys(_NULL_IN_INSTANCES),
    }


def _text(when: datetime | int | None) -> str | None:
    when = to_datetime(when) if isinstance(when, int) else when
    return None if when is None else when.isoformat()


def _seconds(started: int | None, ended: int | None) -> float | None:
    return None if started is None or ended is None else (ended - started) / 1000
