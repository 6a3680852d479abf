"""Recognizes the addresses of Airflow's REST API, and says what replaces those that don't work."""

from __future__ import annotations

import re

#: Where the clients of Airflow 3 log in.
TOKEN_PATH = "/auth/token"
#: Version 1 shares its prefix with Grampus's own API, which has `pools` and `variables` too.
_AIRFLOW = re.compile(
    r"/api/v2/|/api/v1/(dags|dagSources|dagStats|dagWarnings|datasets|eventLogs|importErrors"
    r"|health|version|config|plugins|providers|roles|permissions)(/|\Z)"
)
#: The first match counts.
_INSTEAD = (
    (r"/xcomEntries", "`grampus run result RUN TASK`"),
    (r"/logs/", "`grampus run logs RUN TASK`"),
    (r"/clear(TaskInstances)?\Z", "`grampus run retry RUN --from TASK`"),
    (r"/taskInstances|/updateTaskInstancesState", "`grampus run show` or `grampus run set`"),
    (r"/dagRuns", "`grampus run list`, `grampus run cancel` or `grampus run delete`"),
    (r"/dags", "`grampus workflow show`, `grampus workflow pause` or `grampus workflow resume`"),
    (r"/variables|/connections", "`grampus variable`"),
    (r"/pools", "`grampus pool`"),
    (r"/backfills", "`grampus backfill`"),
    (r"/datasets|/assets", "GET /api/v2/assets or `grampus schedule ticks DAG`"),
    (r"/health", "GET /readyz"),
    (r"", "the routes in /api/v1/openapi.json"),
)


def is_airflow_path(path: str) -> bool:
    return _AIRFLOW.match(path) is not None


def refuse_route(method: str, path: str) -> str:
    instead = next(text for pattern, text in _INSTEAD if re.search(pattern, path))
    return (
        f"Airflow's {method} {path[:200]} isn't supported: use {instead}. Of Airflow's routes,"
        " Grampus has those that start a DAG run, and read runs and their task instances"
    )
