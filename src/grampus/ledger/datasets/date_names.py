"""Reads the datasets and partitions that a date of a schedule names, even if it has never run.

This renders templates, so call it on a reader's thread, and only for dates that are unfinished.
"""

from __future__ import annotations

from functools import lru_cache, partial
from zoneinfo import ZoneInfoNotFoundError

import msgspec

from grampus.domain.datasets.date_names import NamedUse
from grampus.domain.flow.date_naming import name_date, name_run
from grampus.domain.schedules.schedule_names import find_schedule, workflow_of
from grampus.domain.schedules.window import own_window
from grampus.domain.workflow import Schedule
from grampus.errors import InvalidInput
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version, read_window
from grampus.ledger.tick_windows.queries import read_tick_window

#: How many dates of one schedule keep their names in memory.
_MAX_KNOWN = 10_000


def read_date_names(queries: RunQueries, schedule: str, tick: int, run: str = "") -> list[NamedUse]:
    """Returns what a new run of this date would name, or else what `run` does, which has its own
    version and params. Returns nothing if this machine doesn't know the time zone."""
    db = queries.database
    sql = "SELECT name, version FROM workflow WHERE name = ? AND NOT deleted"
    newest = db.one(sql, (workflow_of(schedule),))
    row = queries.run_inputs(run) if run else None
    if not (definition := row or newest) or not (graph := queries.graph(*definition[:2])):
        return []
    # A new version of a sub-workflow can change the names too.
    edition = db.value("SELECT total(version) FROM workflow") if graph.starts else 0
    known, key = _known_names(graph, schedule, edition), (tick, row and run)
    if (names := known.get(key)) is None:
        if len(known) >= _MAX_KNOWN:
            known.clear()
        workflow, find = graph.workflow, partial(newest_version, queries)
        try:
            if row:
                window = read_window(queries, run, workflow, tick)
                names = name_run(workflow, window, msgspec.json.decode(row[2]), find)
            else:
                window = own_window(workflow, tick, schedule, find)
                window = read_tick_window(queries, workflow, window)
                given = (find_schedule(workflow, schedule) or Schedule()).params
                names = name_date(workflow, window, given or {}, find)
        except (InvalidInput, ZoneInfoNotFoundError):
            return []
        known[key] = names
    return names


@lru_cache(maxsize=32)
def _known_names(graph: Graph, schedule: str, edition: float) -> dict[object, list[NamedUse]]:
    """Each reader in a long backfill looks at the same unfinished dates."""
    return {}
