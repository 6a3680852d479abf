"""Lists what a repair has done and has yet to do, and what a backfill has left behind."""

from __future__ import annotations

from collections import Counter
from typing import Any

from grampus.api.reruns.dependents import followers_without_run
from grampus.api.responses import local_text, run_answer
from grampus.api.schemas.runs.backfills import RepairDate
from grampus.domain.access.visible import Visible
from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.backfills.queries import BackfillView
from grampus.ledger.backfills.rows import FAILED, OPEN, RUNNING, SUCCEEDED
from grampus.ledger.backfills.waits import why_waits
from grampus.ledger.date_states.causes import Causes
from grampus.ledger.date_states.pipeline import read_pipeline
from grampus.ledger.date_states.summary import current_states
from grampus.ledger.repairs.plan import Plan
from grampus.ledger.repairs.queries import read_plan, read_repair_view
from grampus.ledger.runs.queries.queries import RunQueries

#: How many dates are listed. Those that have succeeded are left out first.
MAX_DATES = 1_000
_OTHER = "it involves a workflow that you may not see"


def read_progress(
    queries: RunQueries, view: BackfillView, visible: Visible, now: int
) -> dict[str, Any]:
    """Returns the fields of `BackfillDetails` that a repair computes."""
    with queries.database.transaction():
        repair, states = read_repair_view(queries, view.id), current_states(queries)
        causes = Causes(queries, states, visible)
        sees_all = all(map(visible.has, (*repair.scope.pipeline, *repair.scope.allowed)))
        lines: dict[Date, tuple[str, str, str]] = {}
        for date, each in repair.dates.items():
            cause = each.reason if sees_all else _OTHER
            if each.state == FAILED and (run := each.run and queries.run(each.run)):
                cause = run_answer(run).reason
            lines[date] = ("RUNNING" if each.state == OPEN else each.state, each.run, cause)
        fields: dict[str, Any] = {}
        if view.ended is None:
            plan = read_plan(queries, states, repair, now)
            for date in sorted(plan.certain, key=lambda date: date[::-1]):
                if date not in lines or lines[date][0] == SUCCEEDED:
                    lines.pop(date, None)
                    lines[date] = ("WAITING", "", plan.refused.get(date) or causes.describe(date))
            if view.state == RUNNING and not view.open:
                fields["reason"] = _why_idle(queries, view, plan, causes, visible)
        else:
            pipeline = set(filter(visible.has, read_pipeline(queries, view.workflow)))
            fields["outdated"] = sum(workflow_of(x) in pipeline for x, _ in states.outdated_dates())
        shown = [date for date in lines if visible.has(workflow_of(date[0]))]
        dropped = set(
            [x for x in shown if lines[x][0] == SUCCEEDED][: max(0, len(shown) - MAX_DATES)]
        )
        fields["dates"] = [
            _answer(causes, date, *lines[date]) for date in shown if date not in dropped
        ][:MAX_DATES]
    return fields


def _answer(causes: Causes, date: Date, state: Any, run: str, cause: str) -> RepairDate:
    tick = local_text(date[1], causes.zone_of(date[0]))
    return RepairDate(schedule=date[0], tick=tick, state=state, run=run or None, cause=cause)


def _why_idle(
    queries: RunQueries, view: BackfillView, plan: Plan, causes: Causes, visible: Visible
) -> str:
    db = queries.database
    if db.one("SELECT 1 FROM backfill WHERE id = ? AND ended IS NULL", (view.cause,)):
        return f"{view.cause} has to end first"
    for schedule, tick in plan.ready[:1]:
        if visible.has(name := workflow_of(schedule)):
            return why_waits(db, queries.graph, name, view.id, tick, 0, 1)
    for date, state in plan.dates.items():
        if state.is_on_its_way and not state.waits_for and visible.has(workflow_of(date[0])):
            return f"{causes.name_date(date)} has to end first: {causes.describe(date)}"
    return ""


def count_left_behind(queries: RunQueries, view: BackfillView, visible: Visible) -> dict[str, int]:
    """Returns for how many of a backfill's newest successes each follower has no run."""
    if view.dependents:
        return {}  # Its repair lists them, and says why they couldn't run.
    sql = (
        "SELECT tick FROM backfill_tick WHERE backfill = ? AND state = ? ORDER BY tick DESC LIMIT ?"
    )
    rows = queries.database.query(sql, (view.id, SUCCEEDED, MAX_DATES))
    dates = {x for (tick,) in rows for x in followers_without_run(queries, view.workflow, tick)}
    return dict(Counter(name for name, _ in sorted(dates) if visible.has(workflow_of(name))))
