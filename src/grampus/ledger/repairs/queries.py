"""Queries about repairs."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.backfills.repair_commands import Scope
from grampus.ledger.backfills.repair_rows import RepairedDate, read_dates, read_scope
from grampus.ledger.backfills.rows import FAILED
from grampus.ledger.date_states.states import DateStates
from grampus.ledger.repairs.automatic import restrict_to_automatic
from grampus.ledger.repairs.plan import Plan, plan_repair
from grampus.ledger.runs.queries.queries import RunQueries

#: The repair of a backfill's dependents waits for that backfill.
_RUNNING = """
SELECT id FROM backfill b CROSS JOIN repair USING (id)
WHERE ended IS NULL AND state = 'RUNNING' AND is_open
AND NOT EXISTS (SELECT 1 FROM backfill WHERE id = b.cause AND ended IS NULL) ORDER BY seq
"""


class RepairView(NamedTuple):
    id: str
    max_parallel: int
    #: The newest tick that it is about.
    until: int
    cause: str
    scope: Scope
    dates: dict[Date, RepairedDate]


def running_repairs(queries: RunQueries) -> list[RepairView]:
    """Returns those that may start a run now, the oldest first."""
    ids = queries.database.query(_RUNNING)
    return [read_repair_view(queries, id) for (id,) in ids]


def read_repair_view(queries: RunQueries, id: str) -> RepairView:
    db = queries.database
    sql = "SELECT max_parallel, until, cause FROM backfill JOIN repair USING (id) WHERE id = ?"
    row = db.one(sql, (id,))
    return RepairView(id, row[0], row[1], row[2], read_scope(db, id), read_dates(db, id))


def read_plan(queries: RunQueries, states: DateStates, repair: RepairView, now: int) -> Plan:
    """Returns what a repair has yet to do."""
    scope, repaired = repair.scope, dict(repair.dates)
    for date, state in states.dates.items() if repair.cause else ():
        if scope.covers(date) and state.due is not None:  # That was up to its backfill.
            repaired.setdefault(date, RepairedDate("", FAILED, 0, state.state, "", now))
    plan = plan_repair(queries, states, scope, repaired, repair.until)
    if scope.is_automatic:
        return restrict_to_automatic(queries, plan, workflow_of(scope.name), now)
    return plan
