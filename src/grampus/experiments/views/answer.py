"""Answers a request for a view."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from urllib.parse import parse_qsl

import msgspec
from mlflow.exceptions import MlflowException
from mlflow.protos.databricks_pb2 import RESOURCE_DOES_NOT_EXIST

from grampus.domain.access.roles import Role
from grampus.domain.tracking.mlflow_address import VIEW_ROUTE
from grampus.experiments.database import Database
from grampus.experiments.messages import Call, Reply
from grampus.experiments.views import curves, extremes, listing, run, table

MAX_CURVES = 500


def answer_view(db: Database, store: Any, call: Call) -> Reply:
    """`store` is MLflow's. Raises MlflowException."""
    query = dict(parse_qsl(call.query))
    visible = listing.visible_experiments(
        db.sql.execute, lambda name: call.caller.may(Role.VIEWER, name)
    )

    def require(field: str, lookup: str) -> str:
        id = query.get(field, "")
        if visible.keys().isdisjoint(db.column(lookup, id)):
            text = f"there is no {field} {id[:100]} that {call.caller.name} may see"
            raise MlflowException(text, RESOURCE_DOES_NOT_EXIST)
        return id

    def the_run() -> str:
        return require("run", "SELECT experiment_id FROM runs WHERE run_uuid = ?")

    def the_runs() -> tuple[str, list[str]]:
        """Returns the name of the experiment, if one is asked for, and the matching runs."""
        ids = list(visible)
        if "job" not in query:
            lookup = "SELECT experiment_id FROM experiments WHERE experiment_id = ?"
            ids = db.column(lookup, require("experiment", lookup))
        found = table.find_runs(store, ids, query.get("filter", ""), query.get("job"))
        return "" if "job" in query else visible[ids[0]], found

    def the_extremes() -> extremes.Extremes:
        _, runs = the_runs()
        return extremes.read_extremes(db.sql, runs, query.get("metric", ""), query.get("start", ""))

    def the_curves() -> curves.Curves:
        limit = min(int(query["limit"]), MAX_CURVES)
        leading = msgspec.json.decode(query.get("leading", "[]"), type=list[str])
        find, axis = query.get("find", ""), query.get("axis")
        return curves.read_curves(db, the_run(), find, limit, leading, axis)

    views: dict[str, Callable[[], object]] = {
        "names": lambda: [{"id": str(id), "name": name} for id, name in visible.items()],
        "table": lambda: table.read_table(db, *the_runs()),
        "extremes": the_extremes,
        "curves": the_curves,
        "run": lambda: run.read_run(db, the_run(), visible, call),
    }
    view = views.get(call.path.removeprefix(VIEW_ROUTE))
    if view is None or call.method != "GET":
        raise MlflowException("there is no such view: reload the page", RESOURCE_DOES_NOT_EXIST)
    return Reply(body=msgspec.json.encode(view()))
