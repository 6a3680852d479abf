"""The list of experiments, each with a summary of its runs. Servers import it, without MLflow."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from msgspec import Struct

from grampus.domain.tracking.mlflow_address import TASK_USER
from grampus.experiments import page_marks

MAX_METRICS = 300
#: Of the names that differ only in numbers, such as one for each layer, a summary has so many.
MAX_ALIKE = 3
#: Pages are kept until their summaries have so many rows in all.
MAX_KEPT_ROWS = 100_000
#: The user of a run, or NULL. `MlflowClient.create_run` sends "unknown".
USER = f"nullif(nullif(user_id, '{TASK_USER}'), 'unknown')"
_RUNS = f"""
SELECT experiment_id, {USER}, count(*), sum(status = 'RUNNING'), sum(status = 'FAILED'),
    max(start_time)
FROM runs WHERE lifecycle_stage = 'active' AND rowid >= ?1 AND rowid < ?1 + ?2
GROUP BY experiment_id, user_id
"""
_METRICS = """
SELECT experiment_id, key, count(*), min(value), max(value)
FROM runs CROSS JOIN latest_metrics USING (run_uuid)
WHERE lifecycle_stage = 'active' AND status = 'FINISHED' AND NOT is_nan
    AND runs.rowid >= ?1 AND runs.rowid < ?1 + ?2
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


class Page(NamedTuple):
    """What `_RUNS` and `_METRICS` return for a page of runs (see `page_marks`)."""

    runs: list[tuple[int, str | None, int, int, int, int | None]]
    metrics: list[tuple[int, str, int, float, float]]


#: Runs a statement with its parameters, and returns its rows.
Query = Callable[..., Iterable[Any]]


class KeptPages:
    """Remembers the pages of the last list by their marks."""

    def __init__(self) -> None:
        self._pages: dict[int, Page] = {}

    def read(self, query: Query, marks: Mapping[int, int]) -> Iterator[Page]:
        """`marks` must be from the same moment as what `query` sees."""
        kept, rows = {}, 0
        for number, mark in marks.items():
            bounds = number * page_marks.PAGE, page_marks.PAGE
            page = self._pages.get(mark) or Page(
                list(query(_RUNS, bounds)), list(query(_METRICS, bounds))
            )
            rows += len(page.runs) + len(page.metrics)
            if rows <= MAX_KEPT_ROWS:
                kept[mark] = page
            yield page
        self._pages = kept


def visible_experiments(query: Query, may_see: Callable[[str], bool]) -> dict[int, str]:
    """Returns names by ID. It leaves out deleted experiments."""
    rows = query(
        "SELECT experiment_id, name FROM experiments WHERE lifecycle_stage = 'active' ORDER BY name"
    )
    return {id: name for id, name in rows if may_see(name)}


def summarize(pages: Iterable[Page], experiments: dict[int, str]) -> list[Summary]:
    """Returns the experiment with the newest run first."""
    found = {id: Summary(str(id), name) for id, name in experiments.items()}
    newest: dict[tuple[int, str], int] = {}
    ranges: dict[tuple[int, str], MetricRange] = {}
    for page in pages:
        for id, user, runs, running, failed, started in page.runs:
            if summary := found.get(id):
                summary.runs += runs
                summary.running += running
                summary.failed += failed
                if started is not None and (summary.started is None or started > summary.started):
                    summary.started = started
                if user:
                    newest[id, user] = max(newest.get((id, user), 0), started or 0)
        for id, name, runs, least, greatest in page.metrics:
            known = ranges.setdefault((id, name), MetricRange(name, 0, least, greatest))
            known.runs += runs
            known.least, known.greatest = min(known.least, least), max(known.greatest, greatest)
    for id, user in sorted(newest, key=lambda each: (newest[each], each), reverse=True):
        found[id].users.append(user)
    alike = Counter[tuple[int, str]]()
    for id, name in sorted(ranges, key=lambda each: (-ranges[each].runs, each)):
        kind = id, re.sub(r"\d+", "", name)
        if id in found and len(found[id].metrics) < MAX_METRICS and alike[kind] < MAX_ALIKE:
            alike[kind] += 1
            found[id].metrics.append(ranges[id, name])
    return sorted(found.values(), key=lambda each: -(each.started or 0))
