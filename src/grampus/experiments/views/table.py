"""All runs that match a filter, so that the console can sort, nest and plot them."""

from __future__ import annotations

from typing import Any

import msgspec
import sqlalchemy
from mlflow.store.tracking.dbmodels.models import SqlRun, SqlTag
from mlflow.store.tracking.sqlalchemy_store import _get_sqlalchemy_filter_clauses
from mlflow.utils.search_utils import SearchUtils
from msgspec import Struct

from grampus.domain.tracking.mlflow_address import RESUMED_TAG
from grampus.experiments.database import Database
from grampus.experiments.views.curves import Value
from grampus.experiments.views.listing import USER

#: A table takes no more runs once it has this size.
MAX_BYTES = 40_000_000
PAGE = 500
PARENT_TAG = "mlflow.parentRunId"
#: Each query takes the IDs of runs as a JSON list.
_FROM = "FROM json_each(?) ids CROSS JOIN {} t ON run_uuid = ids.value"
_RUNS = f"SELECT run_uuid, name, status, {USER}, start_time, end_time {_FROM.format('runs')}"
_PARAMS = f"SELECT run_uuid, t.key, t.value {_FROM.format('params')}"
_METRICS = f"SELECT run_uuid, t.key, iif(is_nan, 'NaN', t.value) {_FROM.format('latest_metrics')}"
_TAGS = f"SELECT run_uuid, t.key, t.value {_FROM.format('tags')}"


class Row(Struct):
    id: str
    name: str
    status: str
    user: str | None
    started: int | None
    ended: int | None
    params: dict[str, str] = {}
    metrics: dict[str, Value] = {}
    tags: dict[str, str] = {}


class Table(Struct):
    experiment: str
    #: The number of matching runs. `rows` has the newest ones if not all fit.
    total: int
    rows: list[msgspec.Raw]


def find_runs(store: Any, experiments: list[int], filter: str, job: str | None) -> list[str]:
    """Returns the IDs that MLflow's search would, in the same order."""
    conditions = SearchUtils.parse_search_filter(filter)
    with store.ManagedSessionMaker() as session:
        own, joined, datasets = _get_sqlalchemy_filter_clauses(conditions, session, "sqlite")
        query = sqlalchemy.select(SqlRun.run_uuid).distinct()
        for each in joined:
            query = query.join(each)
        for each in datasets:
            query = query.join(each, SqlRun.run_uuid == each.c.destination_id)
        if job is not None:
            tagged = sqlalchemy.select(SqlTag.run_uuid).filter_by(key="grampus.run", value=job)
            resumed = sqlalchemy.select(SqlTag.run_uuid).where(
                SqlTag.key == RESUMED_TAG, SqlTag.value.startswith(f"{job}/", autoescape=True)
            )
            query = query.filter(SqlRun.run_uuid.in_(sqlalchemy.union(tagged, resumed)))
        query = query.filter(
            SqlRun.experiment_id.in_(experiments), SqlRun.lifecycle_stage == "active", *own
        )
        return list(session.scalars(query.order_by(SqlRun.start_time.desc(), SqlRun.run_uuid)))


def read_table(db: Database, experiment: str, ids: list[str]) -> Table:
    table, size = Table(experiment, len(ids), []), 0
    for start in range(0, len(ids), PAGE):
        for row in read_rows(db, ids[start : start + PAGE]):
            # MLflow's own tags can be long, and the table shows none of them.
            row.tags = {
                key: value
                for key, value in row.tags.items()
                if key == PARENT_TAG or not key.startswith("mlflow.")
            }
            table.rows.append(msgspec.Raw(msgspec.json.encode(row)))
            size += len(table.rows[-1])
            if size >= MAX_BYTES:
                return table
    return table


def read_rows(db: Database, ids: list[str]) -> list[Row]:
    asked = (msgspec.json.encode(ids).decode(),)
    rows = {each[0]: Row(*each) for each in db.sql.execute(_RUNS, asked)}
    for id, key, value in db.sql.execute(_PARAMS, asked):
        rows[id].params[key] = value
    for id, key, value in db.sql.execute(_METRICS, asked):
        rows[id].metrics[key] = value
    for id, key, value in db.sql.execute(_TAGS, asked):
        rows[id].tags[key] = value or ""
    return [rows[id] for id in ids]
