"""Reads whether a tick of a schedule with `after` has its inputs, for backfills and plans."""

from __future__ import annotations

from typing import Literal, NamedTuple

from grampus.domain.workflow import Schedule
from grampus.ledger.runs.former_names import names_with_runs
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.succeeded_ticks.open_repairs import open_repairs
from grampus.ledger.succeeded_ticks.upstreams import planned_for, read_done, read_follower_needs
from grampus.storage.sqlite import Database

#: An unfinished run for a tick, or a backfill that has yet to reach it.
_COMING = """
SELECT 1 FROM run_tick t CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ?1 AND t.tick = ?2 AND r.ended IS NULL
UNION ALL SELECT 1 FROM backfill WHERE workflow = ?1 AND ended IS NULL AND selected != 'failed'
AND CASE WHEN reverse THEN ?2 BETWEEN first AND next_tick ELSE ?2 BETWEEN next_tick AND last END
"""


class Inputs(NamedTuple):
    state: Literal["done", "coming", "missing"]
    #: The workflow that hasn't succeeded, if any.
    name: str = ""


def read_inputs(queries: RunQueries, schedule: Schedule, tick: int) -> Inputs:
    db, found = queries.database, Inputs("done")
    for need in read_follower_needs(queries, schedule, tick):
        name, first, last = need
        planned = {tick} if schedule.per is None else planned_for(queries, need)
        done = read_done(queries, schedule, need, planned)
        done -= {repair.tick for repair in open_repairs(db, name, first, last)}
        if not planned or not all(_is_coming(db, name, each) for each in planned - done):
            return Inputs("missing", name)
        if planned - done:
            found = Inputs("coming", name)
    return found


def _is_coming(db: Database, workflow: str, tick: int) -> bool:
    return any(db.one(_COMING, (name, tick)) for name in names_with_runs(db, workflow))
