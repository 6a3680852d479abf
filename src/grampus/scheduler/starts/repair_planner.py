"""Reads the states of dates, and returns the next commands of all repairs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from itertools import islice

from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ids import run_id_of_key
from grampus.ledger.backfills.repair_commands import EndRepair, FireRepair, LeftDate
from grampus.ledger.backfills.repairs import find_source
from grampus.ledger.backfills.rows import OPEN, SUCCEEDED
from grampus.ledger.backfills.waits import why_waits
from grampus.ledger.commands import Command
from grampus.ledger.date_states.causes import Causes
from grampus.ledger.date_states.declared import Declarations
from grampus.ledger.date_states.states import DateStates, read_states
from grampus.ledger.repairs.plan import Plan
from grampus.ledger.repairs.queries import RepairView, read_plan, running_repairs
from grampus.ledger.repairs.tasks import choose_tasks
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.scheduler.starts.automatic_repairs import AutomaticRepairs
from grampus.scheduler.starts.repair_runs import params_and_window
from grampus.scheduler.starts.tick_calendar import has_time_zone

#: How many of the dates that a repair leaves are listed. They have to fit into one command.
MAX_LEFT = 300


class RepairPlanner:
    """It only has caches, so a new leader goes on where the last one stopped. `next_commands` runs
    on a thread, one call at a time."""

    def __init__(self) -> None:
        self._declarations = Declarations()
        self._automatic = AutomaticRepairs()
        #: False while there is nothing to do until a repair begins or a workflow is published.
        self.is_needed = False

    def next_commands(self, queries: RunQueries, now: int, epoch: int) -> list[Command]:
        with queries.database.transaction():
            repairs = running_repairs(queries)
            candidates = self._automatic.candidates(queries, now)
            self.is_needed = bool(repairs or self._automatic.workflows)
            if not repairs and not candidates:
                return []
            states = read_states(queries, now, self._declarations)
            commands: list[Command] = [*self._automatic.begin(queries, states, candidates, now)]
            for repair in repairs:
                commands += _Step(queries, states, repair, now, epoch).commands()
        return commands


class _Step:
    """What one repair does now."""

    def __init__(
        self, queries: RunQueries, states: DateStates, repair: RepairView, now: int, epoch: int
    ) -> None:
        self._queries, self._repair, self._now, self._epoch = queries, repair, now, epoch
        self._plan: Plan = read_plan(queries, states, repair, now)
        self._causes = Causes(queries, states, ALL_NAMES)

    def commands(self) -> list[FireRepair | EndRepair]:
        repair, plan = self._repair, self._plan
        if repair.scope.is_automatic:
            # It doesn't wait for other workflows. A new one begins once they are done.
            is_over = not plan.ready and all(x.state != OPEN for x in repair.dates.values())
        else:
            is_over = plan.is_over
        return [self._end()] if is_over else list(self._starts())

    def _starts(self) -> Iterator[FireRepair]:
        queries, repair, dates = self._queries, self._repair, self._plan.dates
        # A run that waits for another date takes no place.
        active = Counter(
            workflow_of(date[0])
            for date, each in repair.dates.items()
            if each.state == OPEN
            and date in dates
            and (dates[date].state == "running" or not dates[date].waits_for)
        )
        remaining = sum(date not in repair.dates for date in self._plan.certain)
        for date in self._plan.ready:
            workflow = workflow_of(date[0])
            if active[workflow] >= repair.max_parallel:
                continue
            active[workflow] += 1
            is_held = why_waits(queries.database, queries.graph, workflow, repair.id, date[1], 0, 1)
            if not is_held and has_time_zone(self._causes.zone_of(date[0])):
                remaining -= date not in repair.dates
                yield self._fire(date, remaining)

    def _fire(self, date: Date, remaining: int) -> FireRepair:
        queries, id, state = self._queries, self._repair.id, self._plan.dates[date]
        view = queries.workflow(workflow_of(date[0]), None)
        assert view is not None  # A deleted workflow has no dates.
        source = find_source(queries.database, *date) or ""
        params, error, window = params_and_window(queries, view, date, source)
        selection = choose_tasks(queries, view, state, source)
        return FireRepair(
            at=self._now,
            epoch=self._epoch,
            backfill=id,
            schedule=date[0],
            tick=date[1],
            was=state.state,
            source=source,
            reason=storable_reason(error or self._causes.describe(date)),
            run=run_id_of_key(f"repair:{id}:{date[0]}:{date[1]}:{source}:{self._now}"),
            version=view.version,
            params=params,
            selection="" if selection is None else selection.text(),
            window=window,
            remaining=remaining,
        )

    def _end(self) -> EndRepair:
        plan, known = self._plan, self._repair.dates
        left = [
            date
            for date in ([] if self._repair.scope.is_automatic else plan.certain)
            if date not in known or known[date].state == SUCCEEDED
        ]
        listed = tuple(map(self._left_date, islice(left, MAX_LEFT)))
        return EndRepair(self._now, self._epoch, self._repair.id, listed, len(left) - len(listed))

    def _left_date(self, date: Date) -> LeftDate:
        reason = self._plan.refused.get(date) or self._causes.describe_inputs(date)
        return LeftDate(*date, self._plan.dates[date].state, reason)
