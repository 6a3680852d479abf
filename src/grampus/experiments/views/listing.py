"""The list of experiments, each with a summary of its runs."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable

from msgspec import Struct

from grampus.experiments.database import Database
from grampus.experiments.views.table import USER

MAX_METRICS = 300
#: Of the names that differ only in numbers, such as one for each layer, a summary has so many.
MAX_ALIKE = 3
_RUNS = f"""
SELECT experiment_id, {USER}, count(*), sum(status = 'RUNNING'), sum(status = 'FAILED'),
    max(start_time) AS started
FROM runs WHERE lifecycle_stage = 'active' GROUP BY experiment_id, user_id ORDER BY started
"""
_METRICS = """
SELECT experiment_id, key, count(*) AS runs, min(value), max(value)
FROM runs CROSS JOIN latest_metrics USING (run_uuid)
WHERE lifecycle_stage = 'active' AND status = 'FINISHED' AND NOT is_nan
GROUP BY experiment_id, key ORDER BY runs DESC, key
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


def visible_experiments(db: Database, may_see: Callable[[str], bool]) -> dict[int, str]:
    """Returns names by ID. It leaves out deleted experiments."""
    rows = db.sql.execute(
        "SELECT experiment_id, name FROM experiments WHERE lifecycle_stage = 'active' ORDER BY name"
    )
    return {id: name for id, name in rows if may_see(name)}


def summarize(db: Database, experiments: dict[int, str]) -> list[Summary]:
    """Returns the experiment with the newest run first."""
    found = {id: Summary(str(id), name) for id, name in experiments.items()}
    for id, user, runs, running, failed, started in db.sql.execute(_RUNS):
        if summary := found.get(id):
            summary.runs += runs
            summary.running += running
            summary.failed += failed
            summary.started = started
            if user:
                summary.users.insert(0, user)
    alike = Counter[tuple[int, str]]()
    for id, name, *values in db.sql.execute(_METRICS):
        kind = id, re.sub(r"\d+", "", name)
        if id in found and len(found[id].metrics) < MAX_METRICS and alike[kind] < MAX_ALIKE:
            alike[kind] += 1
            found[id].metrics.append(MetricRange(name, *values))
    return sorted(found.values(), key=lambda each: -(each.started or 0))
