"""Decides which dates `repair: auto` may run."""

from __future__ import annotations

from grampus.domain.scalars.duration import UNITS
from grampus.domain.schedules.outdated import OVERRULED, Date, Link
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.date_states.states import DateState
from grampus.ledger.repairs.plan import Plan, order_dates
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version

#: The pause after a date's first failure, its second, and so on. After the last, it needs a person.
RETRY_DELAYS = (UNITS["m"], 10 * UNITS["m"], UNITS["h"], 6 * UNITS["h"])
#: How often repairs may have run a date within a day. This ends dates that outdate each other.
MAX_DAILY_RUNS = 30
_RECENT = """
SELECT total(runs), max(iif(state = 'FAILED' AND run = '' AND runs, at, NULL)) FROM repair_date
WHERE schedule = ? AND tick = ? AND at > ?
"""
_IS_BACKFILLED = """
SELECT 1 FROM backfill WHERE workflow = ? AND ended IS NULL AND state = 'RUNNING'
AND selected != 'repair' AND ? BETWEEN first AND last
"""
_IS_PAUSED = "SELECT 1 FROM schedule WHERE workflow = ? AND paused"


def restrict_to_automatic(queries: RunQueries, plan: Plan, workflow: str, now: int) -> Plan:
    """Refuses the dates that need a person, or more time."""
    definition = newest_version(queries, workflow)
    option = None if definition is None else definition.repair
    refused = dict(plan.refused)
    for date, state in plan.dates.items():
        if not state.needs_run or date in refused:
            continue
        if option is None:
            refused[date] = "its workflow no longer has `repair: auto`"
        elif date[1] < now - option.within:
            refused[date] = "it is too old for `repair: auto`"
        elif reason := _why_not_now(queries, date, state, now):
            refused[date] = reason
    return order_dates(plan.dates, refused)


def _why_not_now(queries: RunQueries, date: Date, state: DateState, now: int) -> str:
    db, due = queries.database, state.due
    if due is not None and due.kind in ("paused", "excluded", "cancelled"):
        return f"it was {due.kind}"
    if due is not None and due.kind == "failed":
        if due.failures > len(RETRY_DELAYS):
            return f"it has failed {due.failures} times"
        if now < due.at + RETRY_DELAYS[due.failures - 1]:
            return "it has only just failed"
    if db.one(_IS_PAUSED, date[:1]):
        return "its schedule is paused"
    if due is None and state.stale and all(_will_recur(queries, link) for link in state.stale):
        return "a backfill of earlier dates is going to outdate it again"
    runs, unstarted = db.one(_RECENT, (*date, now - UNITS["d"]))
    if unstarted is not None and due is None:
        return "its run couldn't be created"
    return f"it has run {runs:.0f} times within a day" if runs >= MAX_DAILY_RUNS else ""


def _will_recur(queries: RunQueries, link: Link) -> bool:
    """Each date of a backfill outdates the later date that hides it. One repair covers them all."""
    if not link.used.startswith(OVERRULED):
        return False
    workflow = workflow_of(link.schedule)
    return queries.database.one(_IS_BACKFILLED, (workflow, link.first)) is not None
