"""The lowest and highest value that each run has logged for a metric.

MLflow keeps only the last value at hand, so this reads whole curves. It answers in pages, between
which other requests get their turn.
"""

from __future__ import annotations

import sqlite3

from msgspec import Struct

#: A page ends with the run at which it has read so many points.
PAGE_POINTS = 100_000
_EXTREMES = """
SELECT count(*), min(value) FILTER (WHERE NOT is_nan), max(value) FILTER (WHERE NOT is_nan)
FROM metrics INDEXED BY index_metrics_run_uuid_key_step WHERE run_uuid = ? AND key = ?
"""


class Extremes(Struct):
    #: By ID. Runs without a number for the metric are absent.
    runs: dict[str, tuple[float, float]] = {}
    #: The run with which the next page starts.
    next: str | None = None


def read_extremes(sql: sqlite3.Connection, runs: list[str], metric: str, start: str) -> Extremes:
    page, points = Extremes(), 0
    for run in sorted(each for each in runs if each >= start):
        if points >= PAGE_POINTS:
            page.next = run
            break
        count, least, greatest = sql.execute(_EXTREMES, (run, metric)).fetchone()
        points += count
        if least is not None:
            page.runs[run] = least, greatest
    return page
