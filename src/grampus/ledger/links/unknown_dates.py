"""Counts the dates from before apply version 11 whose inputs aren't fully known."""

from __future__ import annotations

from collections import defaultdict

from grampus.domain.schedules.needs import find_dependencies
from grampus.domain.schedules.outdated import reach
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.links.queries import read_downstream
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.succeeded_ticks.run_links import only_waits
from grampus.ledger.succeeded_ticks.tick_links import EARLIER, IN_DOUBT

_COUNT = f"""
SELECT count(*) FROM data d WHERE name = ? AND tick BETWEEN ? AND ? AND (
    stamp = {IN_DOUBT} OR stamp <= {EARLIER}
    AND NOT EXISTS (SELECT 1 FROM tick_link WHERE name = d.name AND tick = d.tick)
    AND NOT EXISTS (SELECT 1 FROM run_tick WHERE workflow = d.name AND tick = d.tick)
    OR stamp <= {EARLIER}
    AND ? > (SELECT count(DISTINCT via) FROM tick_link WHERE name = d.name AND tick = d.tick)
)
"""


def count_unknown(
    queries: RunQueries, workflow: str, first: int, last: int, dependents: bool
) -> dict[str, int]:
    """Returns the counts by workflow. Definitions stand in for the links that those dates lack."""
    db, names = queries.database, {workflow}
    if dependents:
        users = defaultdict[str, list[str]](list)
        for (name,) in db.query("SELECT name FROM workflow WHERE deleted = 0"):
            for used in _inputs(queries, name):
                users[workflow_of(used)].append(name)
        names = reach(read_downstream(db, workflow), users)
    counts = {}
    for name in sorted(names):
        sensors = _count_sensors(queries, name)
        has_links = db.one("SELECT 1 FROM tick_link WHERE name = ?", (name,))
        if sensors or has_links or _inputs(queries, name):
            counts[name] = db.value(_COUNT, (name, first, last, sensors))
    return {name: count for name, count in counts.items() if count}


def _count_sensors(queries: RunQueries, name: str) -> int:
    """Each needs a link, but earlier releases recorded nothing if a sensor found no run."""
    workflow = newest_version(queries, name)
    tasks = () if workflow is None else workflow.tasks
    return sum(only_waits(task) for task in tasks if task.airflow is not None)


def _inputs(queries: RunQueries, name: str) -> set[str]:
    workflow = newest_version(queries, name)
    return set() if workflow is None else find_dependencies(workflow)[0]
