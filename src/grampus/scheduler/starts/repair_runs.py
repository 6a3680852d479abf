"""Computes the params and the window with which a repair runs a date."""

from __future__ import annotations

from functools import partial

import msgspec

from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.schedule_names import schedule_of
from grampus.domain.schedules.window import Window, tick_sources, window_at
from grampus.domain.workflow import Schedule
from grampus.ledger.backfills.queries import TickPlan
from grampus.ledger.backfills.repair_params import repair_params
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import find_window, newest_version
from grampus.ledger.runs.views import WorkflowView
from grampus.ledger.tick_windows.queries import WindowHistory, keeps_windows
from grampus.scheduler.starts.backfill_planner import params_of_tick


def params_and_window(
    queries: RunQueries, view: WorkflowView, date: Date, source: str
) -> tuple[bytes | None, str, Window | None]:
    """A date keeps those of its newest run, `source`. The params are JSON, or None and the reason
    why there are none."""
    workflow, (schedule, tick) = view.definition, date
    if source:
        try:
            values = repair_params(queries, source, schedule, view.version, {})
        except ValueError as error:
            return None, storable_reason(str(error)), None
        return msgspec.json.encode(values), "", find_window(queries, source)
    sources = tick_sources(workflow, schedule, partial(newest_version, queries))
    window = None
    if keeps_windows(workflow):
        window = WindowHistory(queries, workflow, window_at(sources, tick)).for_user()
    definition = schedule_of(workflow, schedule) or Schedule()
    plan = TickPlan(definition, workflow.params, workflow.airflow_rules, sources)
    return (*params_of_tick(plan, tick, window, {}), window)
