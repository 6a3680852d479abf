"""Describes outdated dates for the grid and for runs."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.access.visible import Visible
from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.schedule_names import time_zone_of
from grampus.domain.schedules.tick_names import describe_cause
from grampus.ledger.links.queries import read_causes
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version


def describe_dates(queries: RunQueries, workflow: str, visible: Visible) -> dict[Date, str]:
    """Returns the outdated dates of a workflow with their causes."""
    causes = read_causes(queries, workflow, visible)
    if not causes or (definition := newest_version(queries, workflow)) is None:
        return {}
    zones = {name: time_zone_of(definition, name) for name in {name for name, _ in causes}}
    return {
        date: describe_cause(cause.used, cause.tick, zones[date[0]], ran_again=cause.ran_again)
        for date, cause in causes.items()
    }


def describe_runs(
    queries: RunQueries, workflow: str, runs: Sequence[str], visible: Visible
) -> dict[str, str]:
    """Returns those of a workflow's runs whose date is outdated, with the cause."""
    causes, found = describe_dates(queries, workflow, visible), {}
    for run in runs if causes else ():
        row = queries.database.one("SELECT schedule, tick FROM run_tick WHERE run = ?", (run,))
        if row is not None and (text := causes.get((row[0] or workflow, row[1]))):
            found[run] = text
    return found


def describe_run(queries: RunQueries, run: str, visible: Visible) -> str:
    """Returns why the date of a finished run is outdated, or "". Clients poll their runs, so it
    only searches if that date has used something."""
    workflow = queries.database.value(
        "SELECT t.workflow FROM run_tick t CROSS JOIN run r ON r.id = t.run"
        " WHERE t.run = ? AND r.ended IS NOT NULL"
        " AND EXISTS (SELECT 1 FROM tick_link WHERE name = t.workflow AND tick = t.tick)",
        (run,),
    )
    return "" if workflow is None else describe_runs(queries, workflow, [run], visible).get(run, "")
