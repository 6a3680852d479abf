"""Says why a date isn't done."""

from __future__ import annotations

from bisect import bisect_left
from functools import cache

from grampus.domain.access.visible import Visible
from grampus.domain.schedules.outdated import Date, Link, Outdated
from grampus.domain.schedules.schedule_names import time_zone_of, workflow_of
from grampus.domain.schedules.tick_names import describe_cause, describe_tick
from grampus.ledger.date_states.due import Due
from grampus.ledger.date_states.states import DateStates
from grampus.ledger.links.queries import find_causes, read_waits_of
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version


class Causes:
    """Use it within the query that has read the states."""

    def __init__(self, queries: RunQueries, states: DateStates, visible: Visible) -> None:
        self._queries, self._dates, self._visible = queries, states.dates, visible
        self._outdated = cache(lambda name: sorted(x for _, x in states.outdated.get(name, ())))
        self.zone_of = cache(self._read_zone)

    def describe(self, date: Date) -> str:
        """Returns a text such as `waits for load of 2026-12-03 02:00, which has failed`."""
        state = self._dates[date]
        if state.state == "outdated":
            return self.describe_change(date)
        if state.due is None or (state.state == "waiting" and state.waits_for):
            return self.describe_inputs(date)
        return _describe_due(state.due, is_busy=state.state == "running")

    def describe_change(self, date: Date) -> str:
        """Says why the last success of a date is outdated."""
        db, stale, tz = self._queries.database, self._dates[date].stale, self.zone_of(date[0])
        outdated = Outdated(stale, [] if stale else self.passed_on(date), set())
        cause = find_causes(db, outdated, [date], self._visible)[date]
        return describe_cause(cause.used, cause.tick, tz, ran_again=cause.ran_again)

    def passed_on(self, date: Date) -> list[tuple[Link, int]]:
        """Returns the links of a date that lead to an outdated one, each with that tick."""
        found = []
        for link in read_waits_of(self._queries.database, date):
            ticks = self._outdated(link.used)
            if (at := bisect_left(ticks, link.first)) < len(ticks) and ticks[at] <= link.last:
                found.append((link, ticks[at]))
        return found

    def describe_inputs(self, date: Date) -> str:
        """Names the first date that it waits for. Returns "" if there is none."""
        if not (inputs := self._dates[date].waits_for):
            return ""
        what, state = self.name_date(inputs[0]), self._dates[inputs[0]].state
        how = "has failed" if state == "failed" else f"is {state}"
        more = f", and for {len(inputs) - 1:,} more" if inputs[1:] else ""
        return f"waits for {what}, which {how}{more}"

    def name_date(self, date: Date) -> str:
        if not self._visible.has(workflow_of(date[0])):
            return "another workflow"
        return describe_tick(*date, self.zone_of(date[0]))

    def _read_zone(self, schedule: str) -> str:
        workflow = newest_version(self._queries, workflow_of(schedule))
        return "UTC" if workflow is None else time_zone_of(workflow, schedule)


def _describe_due(due: Due, *, is_busy: bool) -> str:
    if not due.run:
        return "it hasn't run since its input succeeded" if due.kind == "follows" else due.reason
    if due.kind == "active":
        return f"run {due.run} is {'running' if is_busy else 'waiting'}"
    return f"run {due.run} {'has failed' if due.kind == 'failed' else 'was cancelled'}"
