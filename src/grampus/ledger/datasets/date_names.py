"""Reads the datasets and partitions that a date of a schedule names, even if it has never run.

This renders templates, so call it on a reader's thread, and only for dates that are unfinished.
"""

from __future__ import annotations

from functools import partial

import msgspec

from grampus.domain.datasets.date_names import NamedUse, name_date, name_run
from grampus.domain.schedules.schedule_names import find_schedule, workflow_of
from grampus.domain.schedules.window import own_window
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version, read_window
from grampus.ledger.tick_windows.queries import read_tick_window


def read_date_names(queries: RunQueries, schedule: str, tick: int, run: str = "") -> list[NamedUse]:
    """Returns what a new run of this date would name, or else what `run` does, which has its own
    version and params. Raises InvalidInput if this machine doesn't know the time zone."""
    find = partial(newest_version, queries)
    if run and (row := queries.run_inputs(run)) and (graph := queries.graph(row[0], row[1])):
        window = read_window(queries, run, graph.workflow, tick)
        return name_run(graph.workflow, window, msgspec.json.decode(row[2]), find)
    if (workflow := find(workflow_of(schedule))) is None:
        return []
    window = read_tick_window(queries, workflow, own_window(workflow, tick, schedule, find))
    definition = find_schedule(workflow, schedule)
    return name_date(workflow, window, (definition and definition.params) or {}, find)
