"""The list of experiments, each with a summary of its runs. Servers import it, without MLflow."""

from __future__ import annotations

import re
import sqlite3
from collections import Counter
from collections.abc import Callable

from msgspec import Struct

from grampus.domain.tracking.mlflow_address import TASK_USER

MAX_METRICS = 300
#: Of the names that differ only in numbers, such as one for each layer, a summary has so many.
MAX_ALIKE = 3
#: Runs whose metrics one query groups. Sorting all of them at once takes more than linear time.
PAGE = 1000
#: The user of a run, or NULL. `MlflowClient.create_run` sends "unknown".
USER = f"nullif(nullif(user_id, '{TASK_USER}'), 'unknown')"
_RUNS = f"""
SELECT experiment_id, {USER}, count(*), sum(status = 'RUNNING'), sum(status = 'FAILED'),
    max(start_time) AS started
FROM runs WHERE lifecycle_stage = 'active' GROUP BY experiment_id, user_id ORDER BY started
"""
_METRICS = """
SELECT experiment_id, key, count(*), min(value), max(value)
FROM runs CROSS JOIN latest_metrics USING (run_uuid)
WHERE lifecycle_stage = 'active' AND status = 'FINISHED' AND NOT is_nan
    AND runs.rowid > ?1 AND runs.rowid <= ?1 + ?2
GROUP BY experiment_id, key
"""


class MetricRange(Struct):
    """The last values of a metric in the finished runs."""

    name: str
    runs: int
    least: float
    greatest: float


class Summary(Struct):
    id: str
    name: str
    runs: int = 0
    running: int = 0
    failed: int = 0
    #: When the newest run started.
    started: int | None = None
    #: The most recent first.
    users: list[str] = []
    #: The most common first.
    metrics: list[MetricRange] = []


def visible_experiments(sql: sqlite3.Connection, may_see: Callable[[str], bool]) -> dict[int, str]:
    """Returns names by ID. It leaves out deleted experiments."""
    rows = sql.execute(
        "SELECT experiment_id, name FROM experiments WHERE lifecycle_stage = 'active' ORDER BY name"
    )
    return {id: name for id, name in rows if may_see(name)}


def summarize(sql: sqlite3.Connection, experiments: dict[int, str]) -> list[Summary]:
    """Returns the experiment with the newest run first."""
    found = {id: Summary(str(id), name) for id, name in experiments.items()}
    for id, user, runs, running, failed, started in sql.execute(_RUNS):
        if summary := found.get(id):
            summary.runs += runs
            summary.running += running
            summary.failed += failed
            summary.started = started
            if user:
                summary.users.insert(0, user)
    alike = Counter[tuple[int, str]]()
    for id, metric in _metric_ranges(sql):
        kind = id, re.sub(r"\d+", "", metric.name)
        if id in found and len(found[id].metrics) < MAX_METRICS and alike[kind] < MAX_ALIKE:
            alike[kind] += 1
            found[id].metrics.append(metric)
    return sorted(found.values(), key=lambda each: -(each.started or 0))


def _metric_ranges(sql: sqlite3.Connection) -> list[tuple[int, MetricRange]]:
    """Returns each range with the ID of its experiment, the most common first."""
    ranges: dict[tuple[int, str], MetricRange] = {}
    (last,) = sql.execute("SELECT coalesce(max(rowid), 0) FROM runs").fetchone()
    for after in range(0, last, PAGE):
        for id, name, runs, least, greatest in sql.execute(_METRICS, (after, PAGE)):
            known = ranges.setdefault((id, name), MetricRange(name, 0, least, greatest))
            known.runs += runs
            known.least, known.greatest = min(known.least, least), max(known.greatest, greatest)
    found = [(id, metric) for (id, _), metric in ranges.items()]
    return sorted(found, key=lambda each: (-each[1].runs, each[1].name))
