"""Plans a repair from the states of dates. The preview, the leader and the progress all ask here.

Nothing of a plan is stored. Each date runs once its inputs are done, and the next plan finds out
what that has changed. So a repair follows only changed data.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from grampus.domain.schedules.outdated import Date, reach
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.backfills.repair_commands import NO_END, Scope
from grampus.ledger.backfills.repair_rows import RepairedDate
from grampus.ledger.backfills.rows import CANCELLED, FAILED
from grampus.ledger.date_states.states import DateState, DateStates
from grampus.ledger.repairs.appending import Appending
from grampus.ledger.repairs.scope import choose_dates, users_by_input
from grampus.ledger.runs.queries.queries import RunQueries

#: How often one repair runs the same date. Then something keeps changing its inputs.
MAX_RUNS = 5


class Plan(NamedTuple):
    #: The unfinished dates in its scope, and their unfinished inputs.
    dates: dict[Date, DateState]
    #: Those that can start now, the oldest first.
    ready: list[Date]
    #: Those that it won't run, each with the reason.
    refused: dict[Date, str]
    #: Those, and all that depend on them.
    stuck: set[Date]

    @property
    def certain(self) -> list[Date]:
        """Returns those that have to run. The others only do if their inputs change."""
        return [
            date for date, each in self.dates.items() if each.needs_run or each.state == "outdated"
        ]

    @property
    def is_over(self) -> bool:
        return not any(
            each.needs_run or each.is_on_its_way
            for date, each in self.dates.items()
            if date not in self.stuck
        )


def plan_repair(
    queries: RunQueries,
    states: DateStates,
    scope: Scope,
    repaired: Mapping[Date, RepairedDate],
    until: int = NO_END,
) -> Plan:
    """`repaired` is what it has run so far. Ticks after `until` only count as inputs, because a
    busy schedule would keep it from ending."""
    chosen = (date for date in choose_dates(queries, states.dates, scope) if date[1] <= until)
    inputs = {date: each.waits_for for date, each in states.dates.items()}
    dates = {date: states.dates[date] for date in sorted(reach(chosen, inputs))}
    appending, allowed = Appending(queries), set(scope.allowed)

    def why_refused(date: Date, state: DateState) -> str:
        before = repaired.get(date)
        if before is not None and before.state in (FAILED, CANCELLED):
            return "its run has failed" if before.state == FAILED else "its run was cancelled"
        if before is not None and before.runs >= MAX_RUNS:
            return (
                f"it is outdated again after {before.runs} runs. Either its input is still"
                " changing, or some dates keep changing each other's input"
            )
        if workflow_of(date[0]) not in allowed:
            return "its workflow wasn't among those that this repair was allowed to run"
        if not scope.may_append and (name := appending.behind(date, has_succeeded=not state.due)):
            return f"it would add to the newest version of dataset {name}, which is yours to decide"
        return ""

    reasons = {date: why_refused(date, each) for date, each in dates.items() if each.needs_run}
    return order_dates(dates, {date: reason for date, reason in reasons.items() if reason})


def order_dates(dates: dict[Date, DateState], refused: dict[Date, str]) -> Plan:
    """`dates` includes their inputs."""
    users = users_by_input(dates)
    stuck = reach(refused, users)
    waiting = [date for date, each in dates.items() if each.needs_run and date not in stuck]
    waiting.sort(key=lambda date: date[::-1])
    ready = [date for date in waiting if not dates[date].waits_for]
    if not ready and all(each.state != "running" for each in dates.values()):
        ready = _first_of_circle(dates, users, waiting)
    return Plan(dates, ready, refused, stuck)


def _first_of_circle(
    dates: Mapping[Date, DateState], users: Mapping[Date, list[Date]], waiting: list[Date]
) -> list[Date]:
    """Dates can read each other's partitions. Returns the oldest one that only waits for dates
    which wait for it in turn."""
    inputs = {date: each.waits_for for date, each in dates.items()}
    hopeless = set[Date]()
    for date in waiting:
        if date in hopeless:
            continue
        after = reach([date], users)
        if reach([date], inputs) <= after:
            return [date]
        hopeless |= after
    return []
