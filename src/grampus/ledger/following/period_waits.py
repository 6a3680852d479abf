"""Decides a wait with a `period`. It reads one row for each day or hour, and looks at the other
runs only once these newest ones have succeeded."""

from __future__ import annotations

from datetime import datetime
from typing import NamedTuple
from zoneinfo import ZoneInfo

from grampus.domain.run import RunState
from grampus.domain.schedules.awaited_tick import newest_tick
from grampus.domain.schedules.earlier_dates import name_dates
from grampus.domain.schedules.needs import Need
from grampus.domain.schedules.periods import QUARTER, Span, clock_reading, spans_of
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.schedules.tick_names import describe_tick
from grampus.domain.workflow import Workflow
from grampus.ledger.dates.period_runs import ACTIVE, DONE, UNDONE
from grampus.ledger.following.awaited import Awaited
from grampus.ledger.following.period_gaps import PeriodGaps, PeriodRun
from grampus.ledger.runs.dag_rows import NEVER_RESUMED
from grampus.ledger.runs.dataset_flow.drafts import find_atomic
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work.waits import OpenWait
from grampus.ledger.succeeded_ticks.tick_history import TickHistory
from grampus.storage.sqlite import Database

_NEWEST = f"""
SELECT tick, run, state, revision FROM period_run
WHERE name = ? AND quarter BETWEEN ? / {QUARTER} AND ? / {QUARTER} ORDER BY quarter DESC LIMIT 1
"""
_ACCEPTED = (
    "SELECT max(revision) FROM accepted_time WHERE workflow = ? AND last >= ? AND first <= ?"
)
_PAUSED_BY = "SELECT 1 FROM schedule WHERE workflow = ? AND paused AND paused_by = ?"


class NewestRun(NamedTuple):
    tick: int
    #: "" if the date was accepted.
    run: str
    state: str
    revision: int


def read_newest_run(db: Database, target: str, span: Span) -> NewestRun | None:
    row = db.one(_NEWEST, (target, span.first, span.last))
    newest = None if row is None else NewestRun(*row)
    if newest is None or newest.state == UNDONE:
        ends = clock_reading(span.first, span.tz), clock_reading(span.last, span.tz)
        accepted = db.value(_ACCEPTED, (workflow_of(target), *ends))
        if accepted is not None and (newest is None or newest.revision < accepted):
            return NewestRun(span.first, "", DONE, accepted)
    return newest


class PeriodWait:
    def __init__(self, queries: RunQueries, wait: OpenWait, workflow: Workflow, task: str) -> None:
        """Raises TemplateError."""
        self._db, self._wait, self._name = queries.database, wait, workflow.name
        self._history = history = TickHistory(queries, workflow, task)
        self._spans = spans_of(wait.wait.period or "", wait.tick, wait.tz, wait.wait.tick)
        self._runs = {each: read_newest_run(self._db, history.target, each) for each in self._spans}
        self.period = Span(self._spans[0].first, self._spans[-1].last, wait.tz)
        self._gaps = PeriodGaps(queries, history, self.period)

    def look(self) -> Awaited:
        found = Awaited("done")
        for span, newest in self._runs.items():
            one = self._look_at_empty(span) if newest is None else self._look_at(span, newest)
            if one.outcome != "done":
                return one._replace(need=self._need(is_done=False))
            found = found if found.reason else one
        if not self._wait.wait.newest:
            return (self._look_at_others() or found)._replace(need=self._need(is_done=False))
        return found._replace(need=self._need(is_done=True))

    def _look_at_others(self) -> Awaited | None:
        if run := next(self._gaps.runs(), None):
            return Awaited("later", f"for {self._describe_run(self._history, run)}", run.id)
        if caller := self._gaps.find_caller(self._wait.run):
            return Awaited("later", f"for run {caller}, which may still start {self._name}", caller)
        for history, run in self._gaps.failed_callers():
            text = f"for {self._describe_run(history, run)}"
            return Awaited("later", text, caller=workflow_of(history.target))
        return None

    def _describe_run(self, history: TickHistory, run: PeriodRun) -> str:
        what = describe_tick(history.target, run.tick, self._wait.tz)
        if run.ended is None:
            return f"{what}, whose run {run.id} is {run.state}"
        command = self._start_command(run.tick, workflow_of(history.target))
        if run.state == RunState.FAILED:
            command = history.retry_command(run.id)
        elif run.schedule is None:
            command += f" --like {run.id}"
        return f"{what}, which didn't succeed in run {run.id} (to run it again: {command})"

    def _need(self, *, is_done: bool) -> Need:
        """The rest of the run's own day wasn't used, so its later runs outdate nothing."""
        first, span = self._spans[0].first, self._spans[-1]
        last = span.last
        if is_done and (newest := self._runs[span]):
            last = min(last, max(newest.tick, self._wait.tick, first + 1))
        return Need(self._history.target, first, last)

    def _look_at(self, span: Span, newest: NewestRun) -> Awaited:
        if newest.state == DONE:
            # A tick that is due before this run's own may be just about to start.
            until = min(span.last, self._wait.tick)
            coming = self._find_coming(span, newest.tick, until)
            return coming or self._find_unreported(span, newest, until) or Awaited("done")
        what, run = self._describe(span), newest.run
        if run == self._wait.run:
            return Awaited("fail", f"{what} is this run itself: name an earlier period")
        state = self._db.value("SELECT state FROM run WHERE id = ?", (run,))
        if state == RunState.SUCCEEDED and (atomic := find_atomic(self._db, run)):
            text = f"for {what}, which counts once the atomic run {atomic.run} has succeeded"
            return Awaited("later", text, atomic.run)
        outcome = {None: "didn't succeed", RunState.SUCCEEDED: "has succeeded without it"}
        text = f"for {what}, whose newest run {run} {outcome.get(state, f'is {state}')}"
        if newest.state == ACTIVE:
            return Awaited("later", text, run)
        command = self._start_command(newest.tick)
        if state == RunState.FAILED:
            command = self._history.retry_command(run)
        return Awaited("later", f"{text} (to run it again: {command})", run)

    def _look_at_empty(self, span: Span) -> Awaited:
        if coming := self._find_coming(span, span.first - 1, span.last):
            return coming
        what, sources = self._describe(span), self._history.sources
        if self._wait.wait.allow_missing:
            return Awaited("done", f"did not wait (allow_missing): {what} has no run")
        end = span
        for later in self._spans[self._spans.index(span) + 1 :]:
            if self._runs[later] is not None or later.last >= self._wait.since:
                break
            end = later
        dates = name_dates(self._name, sources, span, end, end.last)
        text = f"for {what}, which has no run (if it was done elsewhere: {dates.command})"
        tick = newest_tick(sources, span.last + 1)
        if tick is not None and tick < span.first:
            advice = "Its schedule leaves that time out, so you may want `allow_missing: true`"
        elif tick is not None and len(self._history.schedules) == 1:
            advice = "To run it here, leave out --accept"
        else:
            advice = f"To run it here: {self._start_command(tick or span.first)}"
        return Awaited("later", f"{text}. {advice}")

    def _find_coming(self, span: Span, after: int, until: int) -> Awaited | None:
        """Finds a planned tick in this time that a schedule or backfill has yet to start."""
        history = self._history
        for source in history.sources:
            tick = newest_tick([source], until + 1)
            if tick is None or tick <= after:
                continue
            if backfill := history.backfill_for(source.name, tick):
                text = f"for {self._describe(span)}, which {backfill} has not finished yet"
                return Awaited("later", text, backfill=backfill)
            if history.will_start(source.name, tick):
                return Awaited("later", f"for {self._describe(span)}, whose run has not started")
        return None

    def _find_unreported(self, span: Span, newest: NewestRun, until: int) -> Awaited | None:
        """The old scheduler only reports successes, so a later run may be active or have failed."""
        if newest.run or self._wait.wait.allow_missing:
            return None
        db = self._db
        sources = [x for x in self._history.sources if db.one(_PAUSED_BY, (x.name, NEVER_RESUMED))]
        tick = newest_tick(sources, until + 1)
        if tick is None or tick <= newest.tick:
            return None
        ends = clock_reading(tick, span.tz), clock_reading(span.last, span.tz)
        if db.value(_ACCEPTED, (self._name, *ends)) is not None:
            return None
        last = Span(tick, tick, span.tz)
        command = name_dates(self._name, self._history.sources, last, last, tick).command
        text = f"for {self._describe(last)}, which has no run (if it was done elsewhere: {command})"
        return Awaited("later", text)

    def _start_command(self, tick: int, workflow: str = "") -> str:
        when = datetime.fromtimestamp(tick / 1000, ZoneInfo(self._wait.tz))
        return f"grampus run start {workflow or self._name} --tick {when.isoformat()}"

    def _describe(self, span: Span) -> str:
        return f"{self._history.target} of {span.name.replace('T', ' ')}"
