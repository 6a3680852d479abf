"""Reads the due dates whose newest run hasn't succeeded.

A schedule's dates are its ticks since it went live, and those that somebody has asked for. The
effort grows with the number of unfinished dates, not with all dates.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache, partial
from typing import NamedTuple

from grampus.domain.reason_codes import ReasonCode
from grampus.domain.schedules.following import Period, period_of
from grampus.domain.schedules.needs import ticks_of
from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.schedule_names import (
    find_schedule,
    is_named,
    schedules_of,
    workflow_of,
)
from grampus.domain.schedules.window import TickSource, tick_sources
from grampus.domain.workflow import Schedule, Workflow
from grampus.ledger.date_states.rows import Kind
from grampus.ledger.links.leader_work import NOT_COMPUTABLE
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.tick_uses import read_tick_use
from grampus.ledger.succeeded_ticks.apply import MAX_TICKS, name_in_data
from grampus.ledger.succeeded_ticks.upstreams import planned_for, read_done, read_follower_needs
from grampus.ledger.tick_windows.dated import covered_ranges

#: The most ticks of one range. That is all that a backfill can have.
_MAX_OF_RANGE = 100_000
_NO_END = 2**62
_LEFT_BEHIND = ("failed", "missed", "paused", "excluded", "cancelled")
_ROWS = "SELECT tick, last, kind, run, reason, at, failures FROM open_date WHERE schedule = ?"
#: What backfills have yet to reach. The others only repeat dates that have had a run.
_ASKED = """
SELECT iif(reverse, first, next_tick), iif(reverse, next_tick, last), id, created FROM backfill
WHERE workflow = ? AND schedule = ? AND ended IS NULL AND next_tick IS NOT NULL
AND selected IN ('missing', 'all') AND tasks = ''
"""
_UNFIRED = """
SELECT coalesce(next_tick, since + 1) FROM schedule WHERE workflow = ? AND NOT paused
AND coalesce(next_tick, since + 1) <= ?
"""
_WORKFLOWS = """
SELECT DISTINCT schedule FROM open_date UNION SELECT schedule FROM backfill WHERE ended IS NULL
UNION SELECT workflow FROM schedule WHERE next_tick <= ? AND NOT paused
"""
_BY_HAND = """
SELECT t.tick FROM run_tick t CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ? AND t.tick BETWEEN ? AND ? AND t.schedule = '' AND r.state = 'SUCCEEDED'
"""
_WILL_FOLLOW = """
SELECT 1 FROM data WHERE name = ? AND tick BETWEEN ? AND ? AND follows
AND revision > (SELECT seen FROM follower WHERE schedule = ?)
"""


class Due(NamedTuple):
    """A due date that hasn't succeeded, or whose newest run hasn't."""

    kind: Kind
    #: Its newest run, or "". Retention may have deleted it.
    run: str = ""
    #: Why it has no run.
    reason: str = ""
    #: Since when it has this kind, in wall ms.
    at: int = 0
    #: How often it has failed since it last succeeded.
    failures: int = 0


class DueDates:
    """Reads each schedule only once, so use it within one query."""

    def __init__(self, queries: RunQueries, now: int) -> None:
        self._queries, self._db, self._now = queries, queries.database, now
        self._schedules: dict[str, dict[int, Due]] = {}
        self.find = cache(partial(newest_version, queries))

    def of_all(self) -> dict[Date, Due]:
        names = self._db.query(_WORKFLOWS, (self._now,))
        found: dict[Date, Due] = {}
        for workflow in sorted({workflow_of(name) for (name,) in names}):
            found |= self.of_workflow(workflow)
        return found

    def of_workflow(self, name: str) -> dict[Date, Due]:
        """If it has several schedules, its runs by hand are under its own name."""
        workflow = self.find(name)
        names = [] if workflow is None else dict.fromkeys([name, *schedules_of(workflow)])
        return {(each, tick): due for each in names for tick, due in self.of_schedule(each).items()}

    def of_schedule(self, name: str) -> dict[int, Due]:
        """Returns them in the order of their ticks."""
        if name not in self._schedules:
            self._schedules[name] = {}  # Workflows can follow each other in a circle.
            if workflow := self.find(workflow_of(name)):
                with suppress(*NOT_COMPUTABLE):
                    self._schedules[name] = self._read(workflow, name)
        return self._schedules[name]

    def _read(self, workflow: Workflow, name: str) -> dict[int, Due]:
        with_run, without_run = dict[int, Due](), list[tuple[int, int, Due]]()
        for first, last, *fields in self._db.query(_ROWS, (name,)):
            if (due := Due(*fields)).run:
                with_run[first] = due
            else:
                without_run.append((first, last, due))
        found = with_run
        if (schedule := find_schedule(workflow, name)) is not None:
            # What is known about a single tick says more than its range, so it comes later.
            without_run.sort(key=lambda row: (row[2].kind != "follows", row[0] == row[1]))
            if without_run := [*without_run, *self._coming(name, schedule)]:
                found = self._without_run(workflow, name, schedule, without_run) | with_run
        excused = self._excused(workflow, name, found) if found else set()
        return {tick: due for tick, due in sorted(found.items()) if tick not in excused}

    def _excused(self, workflow: Workflow, name: str, found: dict[int, Due]) -> set[int]:
        """Returns the ticks that a later one makes up for."""
        db, use = self._db, read_tick_use(self._db, self._queries.graph, name)
        ticks = [tick for tick, due in found.items() if due.kind in _LEFT_BEHIND]
        if not ticks:
            return set()
        if not use.is_dated:
            sql = "SELECT max(tick) FROM data WHERE name = ?"
            tried = {tick for tick, due in found.items() if due.run or due.kind == "failed"}
            newest = max([db.value(sql, (name_in_data(name),)) or -_NO_END, *tried])
            return {tick for tick in ticks if tick < newest or tick not in tried}
        covered = covered_ranges(db, name, min(ticks), max(ticks)) if use.catches_up else []
        sources = tick_sources(workflow, name, self.find)
        return {
            tick
            for tick in ticks
            if any(after < tick < by for after, by in covered)
            or ReasonCode.SAME_DATE.is_in(found[tick].reason)
            or (sources and not any(use.is_date(each.ticks, tick) for each in sources))
        }

    def _coming(self, name: str, schedule: Schedule) -> Iterator[tuple[int, int, Due]]:
        for first, last, id, created in self._db.query(_ASKED, (workflow_of(name), name)):
            yield first, last, Due("asked", reason=f"{id} hasn't reached it", at=created)
        if not schedule.after and (first := self._db.value(_UNFIRED, (name, self._now))):
            yield first, self._now + 1, Due("asked", reason="it is about to start", at=first)

    def _without_run(
        self,
        workflow: Workflow,
        name: str,
        schedule: Schedule,
        rows: Sequence[tuple[int, int, Due]],
    ) -> dict[int, Due]:
        sources = tick_sources(workflow, name, self.find)
        periods = _Periods(sources)
        found: dict[int, Due] = {}
        for first, last, due in rows:
            if due.kind == "follows":
                is_single, first = first == last, periods.begin_of(first)
                last = first if is_single else last
            ticks = [first] if first == last else ticks_of(sources, first, last, _MAX_OF_RANGE)
            found |= dict.fromkeys(ticks, due)
        for tick in self._settled(name, list(found)) if found else ():
            found.pop(tick, None)
        for tick, due in list(found.items()):
            if schedule.after and due.kind in ("follows", "asked"):
                if not self.has_due_inputs(schedule, tick):
                    del found[tick]
                elif self._will_follow(name, schedule, tick):
                    found[tick] = Due("asked", reason="it is about to start", at=due.at)
        return found

    def _settled(self, name: str, ticks: Sequence[int]) -> set[int]:
        """Returns the ticks that have succeeded, and those whose success would be forgotten."""
        key, ends = name_in_data(name), (min(ticks), max(ticks))
        found = self._succeeded(key, *ends)
        if is_named(name):
            found.update(tick for (tick,) in self._db.query(_BY_HAND, (workflow_of(name), *ends)))
        if (self._db.value("SELECT ticks FROM data_name WHERE name = ?", (key,)) or 0) >= MAX_TICKS:
            oldest = self._db.value("SELECT min(tick) FROM data WHERE name = ?", (key,))
            found.update(tick for tick in ticks if tick < oldest)
        return found

    def _succeeded(self, name: str, first: int, last: int) -> set[int]:
        sql = "SELECT tick FROM data WHERE name = ? AND tick BETWEEN ? AND ?"
        return {tick for (tick,) in self._db.query(sql, (name, first, last))}

    def has_due_inputs(self, schedule: Schedule, tick: int) -> bool:
        """A follower's date isn't due before all that it follows is. So a period that isn't over,
        or that began before its workflow went live, isn't missing."""
        for need in read_follower_needs(self._queries, schedule, tick):
            name = need.name
            needed = {tick} if schedule.per is None else planned_for(self._queries, need)
            if not needed or (workflow := self.find(name)) is None:
                return False
            due = [self.of_schedule(each) for each in {name, *schedules_of(workflow)}]
            lacking = needed - read_done(self._queries, schedule, need, needed)
            if not all(any(each in ticks for ticks in due) for each in lacking):
                return False
        return True

    def _will_follow(self, name: str, schedule: Schedule, tick: int) -> bool:
        needs = read_follower_needs(self._queries, schedule, tick)
        return any(self._db.one(_WILL_FOLLOW, (*need, name)) for need in needs)


class _Periods:
    """Finds a follower's tick for a tick that it follows. Neighbors share their period."""

    def __init__(self, sources: Sequence[TickSource]) -> None:
        self._schedule = next((each.ticks for each in sources if each.ticks.per), None)
        self._last = Period(0, -1)

    def begin_of(self, tick: int) -> int:
        if self._schedule is None:
            return tick
        if not self._last.begin <= tick <= self._last.end:
            self._last = period_of(self._schedule, tick)
        return self._last.begin
