"""Decides a wait for another workflow.

It succeeds only if the awaited tick has succeeded. There are two exceptions, and the reason of the
task names them: the first tick of a schedule has no previous one, and `allow_missing` accepts a
tick without a run.
"""

from __future__ import annotations

import datetime
import zoneinfo

from grampus.domain.run import FINAL_RUN, RunState
from grampus.domain.schedules.awaited_tick import (
    ALL,
    PREVIOUS,
    end_of_search,
    left_out,
    newest_tick,
    without_start,
)
from grampus.domain.schedules.earlier_dates import name_dates
from grampus.domain.schedules.following import MAX_TICKS, Period, period_of
from grampus.domain.schedules.needs import Need, need_of_period
from grampus.domain.schedules.periods import Span
from grampus.domain.schedules.schedule import is_planned
from grampus.domain.schedules.window import common_zone
from grampus.domain.templates.references import TemplateError
from grampus.domain.workflow import Workflow
from grampus.ledger.following.awaited import Awaited
from grampus.ledger.following.period_waits import PeriodWait
from grampus.ledger.runs.dag_rows import NEVER_RESUMED
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.queries.work.waits import OpenWait
from grampus.ledger.succeeded_ticks.tick_history import TickHistory, TickRun
from grampus.ledger.succeeded_ticks.upstreams import read_upstream

_ALLOW = "to go on without it, set `allow_missing: true`"


def look_at_wait(queries: RunQueries, wait: OpenWait) -> Awaited:
    """Returns whether a wait with `after` is over. Call it within a transaction:
    otherwise the run of a tick could begin between two queries."""
    target = wait.wait.after
    assert target is not None
    name, _, task = target.partition("/")
    workflow = newest_version(queries, name)
    if workflow is None:
        return Awaited("fail", f"there is no workflow {name}")
    try:
        if wait.wait.period is not None:
            return _look_at_period(queries, wait, workflow, task)
        return _TickWait(queries, wait, workflow, task).look()
    except TemplateError as error:
        return Awaited("fail", error.message)


def _look_at_period(queries: RunQueries, wait: OpenWait, workflow: Workflow, task: str) -> Awaited:
    """Unless only the newest runs count, the planned ticks that have no run do too."""
    runs = PeriodWait(queries, wait, workflow, task)
    found = runs.look()
    if found.outcome != "done" or wait.wait.newest:
        return found
    period = Period(runs.period.first, runs.period.last)
    need = need_of_period(wait.wait, period, read_upstream(queries, workflow.name))
    ticks = _TickWait(queries, wait, workflow, task)
    planned = ticks.look_between(need.first - 1, need.last, "the period")
    return (planned if planned and planned.reason else found)._replace(need=need)


class _TickWait:
    def __init__(self, queries: RunQueries, wait: OpenWait, workflow: Workflow, task: str) -> None:
        self._queries, self._wait, self._name = queries, wait, workflow.name
        self._history = TickHistory(queries, workflow, task)
        self._sources = self._history.sources
        self._is_own = workflow.name == wait.workflow
        self._is_previous = wait.wait.tick == PREVIOUS
        self._tz = common_zone(self._sources)

    def look(self) -> Awaited:
        if not any(is_planned(each.ticks) or each.ticks.per for each in self._sources):
            advice = f"give it a schedule, or start it from a task with `workflow: {self._name}`"
            advice += ". To wait for runs of any kind, set a `period`"
            return Awaited("fail", f"{self._name} has no planned ticks to wait for: {advice}")
        if self._wait.wait.tick == ALL and (found := self._look_at_window()):
            return found
        before = self._end_of_search(self._wait.tick)
        tick = None if before is None else newest_tick(self._sources, before)
        if before is None or tick is None:
            if before is not None and (self._is_own or self._is_previous):
                return self._before_start(self._first_tick())
            text = f"{self._name} has no tick that early: its schedule starts later"
            return self._before_start(self._missing(text))
        if not self._is_own and (free := left_out(self._sources, before, tick, self._is_previous)):
            return self._needing(self._look_at_free_day(*free), free[0], free[0])
        if not self._history.lacking(tick) and self._is_same_day(tick, before - 1):
            return self._needing(Awaited("done"), tick, tick)
        planned = self._history.planned_before(before)
        if planned is None:  # An earlier version may have been backfilled.
            planned = self._history.used_before(self._wait.workflow, self._wait.tick, before)
        if planned is not None and self._replaces(planned, tick):
            tick = planned
        tick = self._history.date_of(tick)
        return self._needing(self._look_at_tick(tick, before, is_first=planned is None), tick, tick)

    def _needing(self, found: Awaited, first: int, last: int) -> Awaited:
        return found._replace(need=Need(self._history.target, first, last))

    def _before_start(self, found: Awaited) -> Awaited:
        """Adds the ticks that the run does without, because `start` may be moved back one day."""
        wait, sources = self._wait, without_start(self._sources)
        before = end_of_search(sources, wait.tick, wait.tz, wait.wait.tick, self._is_own)
        if before is None or (tick := newest_tick(sources, before)) is None:
            return found
        return self._needing(found, tick if wait.start is None else min(wait.start + 1, tick), tick)

    def _look_at_window(self) -> Awaited | None:
        """Looks at every tick after the start of the run's window, up to its tick. Returns None if
        there is none, as when an hourly run waits for a daily one. The newest tick then counts."""
        start, end = self._wait.start, self._wait.tick
        if start is None:
            text = "`tick: all` needs a window, but this run has no previous tick"
            return Awaited("fail", f"{text}: give its workflow a schedule")
        return self.look_between(min(start, end), max(start, end), "this run's window")

    def look_between(self, start: int, end: int, where: str) -> Awaited | None:
        """Looks at every tick after `start`, up to `end`. Returns None if there is none."""
        ticks = self._history.planned_between(start + 1, end, MAX_TICKS + 1)
        if len(ticks) > MAX_TICKS:
            text = f"{self._name} has more than {MAX_TICKS:,} ticks in {where}"
            return Awaited("fail", f"{text}, which is the most that a task can wait for")
        if not ticks:
            return None
        found, done = Awaited("done"), self._history.surely_done(start + 1, end)
        for tick in (self._history.date_of(tick) for tick in ticks if tick not in done):
            if self._history.is_made_up_for(tick):
                continue
            if self._history.is_dispensable(tick) and not self._wait.wait.allow_missing:
                one = Awaited("later", f"for a run that makes up for {self._describe(tick)}")
            else:
                one = self._look_at_tick(tick, tick + 1, is_first=False)
            if one.outcome != "done":
                return self._needing(one, start + 1, end)
            found = found if found.reason else one
        return self._needing(found, start + 1, end)

    def _end_of_search(self, tick: int) -> int | None:
        wait = self._wait
        return end_of_search(self._sources, tick, wait.tz, wait.wait.tick, self._is_own)

    def _replaces(self, planned: int, tick: int) -> bool:
        """Returns True if a tick that an earlier version has `planned` counts instead of the `tick`
        of the newest version, which was not in force then."""
        is_same_day = self._is_same_day(planned, tick)
        if not self._history.lacking(tick):
            return planned > tick and not is_same_day
        if planned > tick:
            return True
        is_unknown = not self._history.runs(tick) and not self._history.planners(planned)
        return is_unknown and (self._is_own or is_same_day)

    def _look_at_free_day(self, tick: int, why: str) -> Awaited:
        """Looks at a tick that the schedule leaves out. A user may still have started its run."""
        if not self._history.lacking(tick):
            return Awaited("done")
        for run in self._history.runs(tick):
            if run.state != RunState.CANCELLED:
                return self._look_at_run(run, self._name, tick)
        return self._missing(f"{self._describe(tick)} never comes: {why}")

    def _look_at_tick(self, tick: int, before: int, *, is_first: bool) -> Awaited:
        """`is_first` is True if the workflow has planned no tick earlier than `before`."""
        lacking, runs = self._history.lacking(tick), self._history.runs(tick)
        is_shared = len(self._history.planners(tick)) > 1
        found = []
        for schedule in lacking:
            own = [run for run in runs if not is_shared or run.schedule in ("", schedule)]
            found.append(self._look_at_schedule(schedule, tick, own, before if is_first else None))
        order = ("fail", "later", "done")
        return min(found, key=lambda each: order.index(each.outcome), default=Awaited("done"))

    def _look_at_schedule(
        self, schedule: str, tick: int, runs: list[TickRun], first_before: int | None
    ) -> Awaited:
        """Looks at a tick for which a schedule has not succeeded."""
        history, what = self._history, self._describe(tick)
        if live := [run for run in runs if run.state not in FINAL_RUN]:
            return self._look_at_run(live[0], schedule, tick)
        if backfill := history.backfill_for(schedule, tick):
            text = f"for {what}, which {backfill} has not started yet"
            return Awaited("later", text, backfill=backfill)
        if runs:
            failed = [run for run in runs if run.state == RunState.FAILED]
            return self._look_at_run((failed or runs)[0], schedule, tick)
        outcome = history.outcome(schedule, tick)
        if outcome is None and self._is_coming(schedule, tick):
            return Awaited("later", f"for {what}, which has not started")
        if outcome is None and first_before is not None and self._is_first(tick, first_before):
            return self._first_tick()
        advice = self._advice(schedule, tick)
        if outcome is not None and outcome[0] == "run":
            return Awaited("fail", f"{what} never comes: its run was deleted {advice}")
        if self._wait.wait.allow_missing:
            why = "" if outcome is None else f": {outcome[1] or outcome[0]}"
            return self._missing(f"{what} has no run{why}")
        if outcome is None or outcome[0] == "paused":
            advice += self._advice_to_accept(advice, schedule, tick)
        # An imported schedule is paused for as long as the old system still runs its dates.
        if outcome is None or outcome[1] == f"schedule paused by {NEVER_RESUMED}":
            return Awaited("later", f"for {what}, which has no run {advice}")
        return Awaited("fail", f"{what} never comes: {outcome[1] or outcome[0]} {advice}")

    def _look_at_run(self, run: TickRun, schedule: str, tick: int) -> Awaited:
        what = self._describe(tick)
        if run.state == RunState.SUCCEEDED:
            return Awaited("fail", f"{what} never comes: run {run.id} has succeeded without it")
        text = f"for {what}, which is {run.found or 'missing'} in run {run.id}"
        if run.state == RunState.FAILED:
            text += f" (to run it again: {self._history.retry_command(run.id)})"
        elif run.state == RunState.CANCELLED:
            text += f" {self._advice(schedule, tick)}"
        return Awaited("later", text, run.id)

    def _is_coming(self, name: str, tick: int) -> bool:
        schedule = self._history.schedules.get(name)
        if schedule is None or not schedule.after:
            return self._history.is_coming(name, tick)
        end = tick if schedule.per is None else period_of(schedule, tick).end
        return end >= self._history.published()

    def _is_first(self, tick: int, before: int) -> bool:
        """Returns True if `tick`, which was never planned, precedes the first tick of a workflow.
        For its own runs, that may also be the oldest tick that a user has asked for."""
        published = self._history.published()
        if not self._is_own:
            return self._is_previous and before >= published
        if self._wait.tick >= published:
            return True
        has_start = any(each.ticks.start for each in self._sources)
        return not has_start and not self._history.has_run_until(tick)

    def _first_tick(self) -> Awaited:
        return Awaited("done", f"did not wait: {self._name} is at its first tick")

    def _missing(self, text: str) -> Awaited:
        if self._wait.wait.allow_missing:
            return Awaited("done", f"did not wait (allow_missing): {text}")
        return Awaited("fail", f"{text}; {_ALLOW}")

    def _advice(self, schedule: str, tick: int) -> str:
        """Names the command that runs a tick. For a run of a backfill, it also covers the ticks for
        which the later runs will wait. If the workflow waits for itself, it covers the earlier
        ticks for which that one would wait."""
        until = self._queries.database.one(
            "SELECT b.first, b.last FROM run_tick t JOIN backfill b ON b.id = t.backfill"
            " WHERE t.run = ?",
            (self._wait.run,),
        )
        ticks = [tick]
        if self._is_own and schedule in self._history.planners(tick):
            ticks.append(self._history.start_of_gap(schedule, tick))
        if until is not None and not self._is_own and schedule in self._history.planners(tick):
            sources = [each for each in self._sources if each.name == schedule]
            ends = filter(None, map(self._end_of_search, until))
            ticks += filter(None, (newest_tick(sources, end) for end in ends))
        return f"(to run it: {self._history.command_for(schedule, tick, min(ticks), max(ticks))})"

    def _advice_to_accept(self, advice: str, schedule: str, tick: int) -> str:
        """`advice` says how to run the tick, which would load it twice after a move."""
        if not self._history.planners(tick):
            return ""
        if "backfill start" in advice and "--only" not in advice:
            return ". If it was done elsewhere, add --accept"
        span, sources = Span(tick, tick, self._tz), [x for x in self._sources if x.name == schedule]
        return (
            f". If it was done elsewhere: {name_dates(schedule, sources, span, span, tick).command}"
        )

    def _local(self, tick: int) -> datetime.datetime:
        return datetime.datetime.fromtimestamp(tick / 1000, zoneinfo.ZoneInfo(self._tz))

    def _is_same_day(self, first: int, second: int) -> bool:
        return self._local(first).date() == self._local(second).date()

    def _describe(self, tick: int) -> str:
        time = f"{self._local(tick):%Y-%m-%d %H:%M:%S}".removesuffix(":00")
        zone = "" if self._tz == self._wait.tz else f" {self._tz}"
        return f"{self._history.target} of {time}{zone}"
