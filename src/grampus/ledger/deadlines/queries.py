"""Queries about deadlines, for `RunReaders.query`."""

from __future__ import annotations

from grampus.domain.definition.deadline import moments_of, zone_of_deadline
from grampus.domain.schedules.schedule import is_planned
from grampus.domain.schedules.schedule_names import find_schedule, workflow_of
from grampus.ledger.deadlines.views import Deadlines, DeadlineView, RunDue
from grampus.ledger.runs.queries.queries import RunQueries

#: Maximum number of overdue runs that one query returns.
MAX_DUE_RUNS = 100
#: Later than any moment, in ms.
_MAX_TIME = 2**62


def read_deadlines(queries: RunQueries, passed: int | None = None) -> Deadlines:
    """Returns the deadlines that have not been decided.

    With `passed`, a time in wall ms, the result has no workflows whose moment is later. Their
    definitions are not read, because there can be thousands."""
    db = queries.database
    with db.transaction():
        workflows = []
        for name, version, moment, since in db.query(
            "SELECT workflow, version, moment, since FROM deadline"
            " WHERE since IS NOT NULL OR moment <= ? ORDER BY workflow",
            (_MAX_TIME if passed is None else passed,),
        ):
            graph = queries.graph(workflow_of(name), version)
            moments = None if graph is None else moments_of(graph.workflow, name)
            assert graph is not None
            assert moments is not None
            schedule = find_schedule(graph.workflow, name)
            has_ticks = schedule is not None and is_planned(schedule)
            workflows.append(
                DeadlineView(
                    workflow=name,
                    version=version,
                    moment=moment,
                    since=since,
                    moments=moments,
                    schedule=schedule if has_ticks else None,
                )
            )
        runs = []
        for run, due, name, version in db.query(
            "SELECT d.run, d.due, r.workflow, r.version FROM run_deadline d"
            " JOIN run r ON r.id = d.run WHERE d.due IS NOT NULL ORDER BY d.due, d.run LIMIT ?",
            (MAX_DUE_RUNS,),
        ):
            graph = queries.graph(name, version)
            assert graph is not None
            runs.append(RunDue(run, due, zone_of_deadline(graph.workflow)))
        following = None
        if passed is not None:
            following = db.value("SELECT min(moment) FROM deadline WHERE moment > ?", (passed,))
        return Deadlines(tuple(workflows), tuple(runs), following)
