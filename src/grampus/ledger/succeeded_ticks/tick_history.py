"""Reads what has become of a planned tick of a workflow, and how a user can make up for it."""

from __future__ import annotations

import datetime
import heapq
import zoneinfo
from collections.abc import Iterator
from functools import cached_property, partial
from typing import NamedTuple

from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import RunState, TaskState
from grampus.domain.schedules.awaited_tick import newest_tick
from grampus.domain.schedules.following import period_of
from grampus.domain.schedules.needs import ticks_of
from grampus.domain.schedules.planned_ticks import previous_tick
from grampus.domain.schedules.schedule import FIRST_TICK, is_planned, next_tick
from grampus.domain.schedules.schedule_names import is_named, schedules_of
from grampus.domain.schedules.tick_names import tick_argument
from grampus.domain.schedules.tick_use import TickUse
from grampus.domain.schedules.window import TickSource, tick_sources
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.dataset_flow.drafts import is_unpublished
from grampus.ledger.runs.former_names import lives_of, with_workflow
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.tick_uses import read_tick_use
from grampus.ledger.succeeded_ticks.apply import last_deletion, name_in_data
from grampus.ledger.succeeded_ticks.open_repairs import open_repairs
from grampus.ledger.tick_windows.dated import covered_by, same_date_as

#: Maximum number of versions of a workflow that are searched for a tick which one of them planned.
MAX_VERSIONS = 200
_VERSIONS = "FROM workflow_version WHERE name = ? AND version > ? AND version <= ? AND trial = 0"
_RUNS = """
SELECT r.seq, r.id, t.schedule, r.state, r.workflow, r.version FROM run_tick t
JOIN run r ON r.id = t.run WHERE t.workflow = ? AND r.version > ? AND r.version <= ? AND t.tick = ?
"""
#: A followed tick is running, or its follower has yet to see its success.
_WILL_FOLLOW = """
SELECT 1 FROM run_tick t CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ?1 AND t.tick BETWEEN ?2 AND ?3 AND t.backfill = '' AND r.ended IS NULL
UNION ALL SELECT 1 FROM data WHERE name = ?1 AND tick BETWEEN ?2 AND ?3 AND follows
AND revision > (SELECT seen FROM follower WHERE schedule = ?4)
"""
_GIVEN_UP = ("FAILED", "CANCELLED")
_IS_REPLACED = f"SELECT 1 FROM run WHERE id = ? AND {ReasonCode.REPLACED.sql('reason')}"


class TickRun(NamedTuple):
    """A run of a tick."""

    id: str
    #: Full name of its schedule if the workflow has several; "" also for a run that a user started.
    schedule: str
    state: str
    #: State of the awaited task, or of the run if no task is named; None if it has no such task.
    found: str | None


class TickHistory:
    """The ticks of one workflow, or of one of its tasks. If the workflow was deleted and published
    again, nothing from before the deletion counts."""

    def __init__(self, queries: RunQueries, workflow: Workflow, task: str) -> None:
        self._queries, self._db = queries, queries.database
        self._find = partial(newest_version, queries)
        self._name, self._task = workflow.name, task
        self._deleted_version, self._deleted_at = last_deletion(self._db, workflow.name)
        self._lives = lives_of(self._db, workflow.name)
        self.target = f"{workflow.name}/{task}" if task else workflow.name
        self.schedules = schedules_of(workflow)
        self.sources = tick_sources(workflow, "", self._find)

    def runs(self, tick: int) -> list[TickRun]:
        """Returns the runs of a tick, the newest first, without those that are being repaired."""
        since = {each.schedule: each.seq for each in open_repairs(self._db, self._name, tick, tick)}
        rows = [row for life in self._lives for row in self._db.query(_RUNS, (*life, tick))]
        runs = []
        for seq, run, schedule, state, *definition in sorted(rows, reverse=True):
            schedule = with_workflow(schedule, self._name)
            if seq >= since.get(schedule, 0):
                found = self._task_state(run, *definition) if self._task else state
                runs.append(TickRun(run, schedule, state, found))
        return runs

    def retry_command(self, run: str) -> str:
        """Returns the command that continues a failed run, with newer code if there is any."""
        workflow, tick = self._db.one("SELECT workflow, tick FROM run WHERE id = ?", (run,))
        if workflow != self._name:  # It was renamed, so this run can't be retried.
            when = _local(tick, self.sources[0].tz if self.sources else "UTC")
            return f"grampus run start {self._name} --tick {when.isoformat()}"
        is_outdated = self._db.value(
            "SELECT w.version > r.version FROM run r JOIN workflow w ON w.name = r.workflow"
            " WHERE r.id = ?",
            (run,),
        )
        if is_outdated:
            return f"grampus run retry {run} --latest"
        return f"grampus run retry {run}"

    def _task_state(self, run: str, workflow: str, version: int) -> str | None:
        graph = self._queries.graph(workflow, version)
        index = None if graph is None else graph.index.get(self._task)
        state = None if index is None else self._queries.task_state(run, index)
        is_held = state == TaskState.SUCCEEDED and is_unpublished(self._db, run)
        return "not published yet" if is_held else state

    def planners(self, tick: int) -> list[str]:
        """Returns the full names of the schedules of the newest version that have this tick."""
        names = (each.name for each in self.sources if previous_tick(each.ticks, tick + 1) == tick)
        return list(dict.fromkeys(names))

    def lacking(self, tick: int) -> list[str]:
        """Returns the schedules that have yet to succeed for a tick; none if it has succeeded. A
        run that a user has started counts for all of them."""
        succeeded = {run.schedule for run in self.runs(tick) if run.found == RunState.SUCCEEDED}
        planners, is_recorded = self.planners(tick), self._has_succeeded(self.target, tick)
        repairs = open_repairs(self._db, self._name, tick, tick)
        if unsure := sorted({each.schedule for each in repairs} - succeeded):
            return (planners or [self._name]) if "" in unsure else unsure
        if len(planners) <= 1:
            return [] if succeeded or is_recorded else planners or [self._name]
        recorded = {each for each in planners if is_recorded and self._has_succeeded(each, tick)}
        by_user = is_recorded and not recorded and self._has_succeeded(self._name, tick)
        if by_user or "" in succeeded:
            return []
        return [each for each in planners if each not in succeeded | recorded]

    def is_caught_up(self, tick: int) -> bool:
        """Returns True if a later tick has loaded this one from `tick.covered`."""
        return all(covered_by(self._db, each, tick) is not None for each in self.lacking(tick))

    def is_made_up_for(self, tick: int) -> bool:
        """Returns True if another tick's success stands for this one."""
        tick = self.date_of(tick)
        return self.is_caught_up(tick) or (
            self.is_dispensable(tick) and tick < self.newest_success()
        )

    def is_dispensable(self, tick: int) -> bool:
        """Returns True if a later run does the work of a tick that the schedule itself has dropped,
        or of a poller's that has failed."""
        lacking = self.lacking(tick)
        sources = [each for each in self.sources if each.name in lacking]
        if self._use.needs_its_dates and any(self._use.is_date(x.ticks, tick) for x in sources):
            return False
        if runs := self.runs(tick):
            if sources and self._use.needs_its_dates and runs[0].state in _GIVEN_UP:
                return True  # It isn't a date, so no repair would run it.
            return self._db.one(_IS_REPLACED, (runs[0].id,)) is not None
        outcomes = (self.outcome(schedule, tick) for schedule in lacking)
        return all(each is not None and each[0] in ("skipped", "missed") for each in outcomes)

    @cached_property
    def _use(self) -> TickUse:
        return read_tick_use(self._db, self._queries.graph, self._name)

    def date_of(self, tick: int) -> int:
        """Returns the tick itself, unless a moved schedule has skipped it for an earlier one."""
        found = (same_date_as(self._db, schedule, tick) for schedule in self.schedules)
        return next(filter(None, found), tick)

    def newest_outcome(self) -> int:
        sql = "SELECT max(tick) FROM tick WHERE workflow = ?"
        found = (self._db.value(sql, (schedule,)) for schedule in self.schedules)
        return max(filter(None, found), default=FIRST_TICK)

    def newest_success(self) -> int:
        newest = self._db.value("SELECT max(tick) FROM data WHERE name = ?", (self.target,))
        return FIRST_TICK if newest is None else int(newest)

    def surely_done(self, first: int, last: int) -> set[int]:
        """Returns ticks for which `lacking` would return nothing. That takes one search for all."""
        if len(self.schedules) > 1:
            return set()
        sql = "SELECT tick FROM data WHERE name = ? AND tick BETWEEN ? AND ?"
        done = {tick for (tick,) in self._db.query(sql, (self.target, first, last))}
        return done - {each.tick for each in open_repairs(self._db, self._name, first, last)}

    def _has_succeeded(self, name: str, tick: int) -> bool:
        key = (name if name == self.target else name_in_data(name), tick)
        return self._db.one("SELECT 1 FROM data WHERE name = ? AND tick = ?", key) is not None

    def has_run_until(self, tick: int) -> bool:
        """Returns True if the ledger knows of a run for this tick or an earlier one."""
        found = self._db.one(
            "SELECT 1 FROM data WHERE name = ?1 AND tick <= ?2 UNION ALL SELECT 1 FROM run_tick t"
            " JOIN run r ON r.id = t.run WHERE t.workflow = ?1 AND t.tick <= ?2 AND r.version > ?3"
            " LIMIT 1",
            (self._name, tick, self._deleted_version),
        )
        return found is not None

    def start_of_gap(self, schedule: str, tick: int) -> int:
        """Returns the first tick of a schedule after its newest success before `tick`; without a
        success, the first one from its `start`. Returns `tick` if it has neither."""
        ticks = self.schedules.get(schedule)
        if ticks is None or not is_planned(ticks):
            return tick
        last: int | None = self._db.value(
            "SELECT max(tick) FROM data WHERE name = ? AND tick < ?", (self.target, tick)
        )
        if last is None and not ticks.start:
            return tick
        return min(next_tick(ticks, last or 0) or tick, tick)

    def outcome(self, schedule: str, tick: int) -> tuple[str, str] | None:
        """Returns the outcome and the reason that a schedule has recorded for a tick, or None."""
        row = self._db.one(
            "SELECT last, at, outcome, reason FROM tick WHERE workflow = ? AND tick <= ?"
            " ORDER BY tick DESC LIMIT 1",
            (schedule, tick),
        )
        return None if row is None or row[0] < tick or row[1] <= self._deleted_at else row[2:]

    def is_coming(self, schedule: str, tick: int) -> bool:
        """Returns True if a schedule with planned ticks has not reached this tick yet."""
        row = self._db.one("SELECT next_tick, since FROM schedule WHERE workflow = ?", (schedule,))
        if row is None:
            return False
        following, since = row
        return bool(since < tick if since is not None else following and following <= tick)

    def will_start(self, name: str, tick: int) -> bool:
        """Returns True if a schedule of any kind is active, and has yet to decide this tick."""
        if self._db.value("SELECT paused FROM schedule WHERE workflow = ?", (name,)):
            return False
        schedule = self.schedules[name]
        if not schedule.after:
            return self.is_coming(name, tick)
        first, last = (tick, tick) if schedule.per is None else period_of(schedule, tick)
        return self.outcome(name, tick) is None and any(
            self.is_coming(followed, last)
            or self._db.one(_WILL_FOLLOW, (followed, first, last, name))
            for followed in schedule.after
        )

    def backfill_for(self, schedule: str, tick: int) -> str | None:
        """Returns an unfinished backfill that has not reached this tick yet, or None."""
        found: str | None = self._db.value(
            "SELECT id FROM backfill WHERE workflow = ?1 AND ended IS NULL AND schedule = ?2"
            " AND selected != 'failed' AND CASE WHEN reverse THEN ?3 BETWEEN first AND next_tick"
            " ELSE ?3 BETWEEN next_tick AND last END",
            (self._name, schedule, tick),
        )
        return found

    def published(self) -> int:
        """Returns when the first version was published, in wall ms."""
        sql = f"SELECT applied_at {_VERSIONS} ORDER BY version LIMIT 1"
        return min(int(at) for life in self._lives for (at,) in self._db.query(sql, life))

    def planned_before(self, before: int) -> int | None:
        """Returns the newest tick earlier than `before` that a version has planned while it was the
        newest one; None if there is none."""
        for number, (sources, applied_at) in enumerate(self._versions(before), 1):
            tick = newest_tick(sources, before)
            if tick is not None and (tick > applied_at or number == MAX_VERSIONS):
                return tick
            before = min(before, applied_at + 1)
        return None

    def used_before(self, user: str, tick: int, before: int) -> int | None:
        """Returns the newest tick earlier than `before` that has succeeded, if the workflow `user`
        has used it for `tick`."""
        used: int | None = self._db.value(
            "SELECT first FROM tick_link WHERE name = ?1 AND tick = ?2 AND used = ?3 AND last ="
            " first AND first = (SELECT max(tick) FROM data WHERE name = ?3 AND tick < ?4)",
            (user, tick, self.target, before),
        )
        return used

    def _versions(self, before: int) -> Iterator[tuple[list[TickSource], int]]:
        """Yields the sources of the versions that were published earlier than `before`, each with
        that time, the newest first."""
        sql = (
            f"SELECT applied_at, name, version {_VERSIONS} AND applied_at < ?"
            f" ORDER BY version DESC LIMIT {MAX_VERSIONS}"
        )
        lives = (self._db.query(sql, (*life, before)) for life in self._lives)
        for applied_at, name, version in heapq.merge(*lives, reverse=True):
            graph = self._queries.graph(name, version)
            yield [] if graph is None else tick_sources(graph.workflow, "", self._find), applied_at

    def planned_between(self, first: int, last: int, limit: int) -> list[int]:
        """Returns the ticks that cover a time, in order. Each part of it has those of the version
        that was the newest then, unless it has been backfilled with another one."""
        ticks: list[int] = []
        for sources, applied_at in self._versions(last):
            had_ticks = newest_tick(sources, last + 1) is not None
            begin, expected = max(first, applied_at + 1), sources if had_ticks else self.sources
            ticks += self._covering(expected, self.sources, begin, last, limit)
            if (last := min(last, applied_at)) < first:
                return sorted(ticks)
        oldest, _ = next(self._versions(self.published() + 1))
        return sorted([*ticks, *self._covering(self.sources, oldest, first, last, limit)])

    def _covering(
        self, expected: list[TickSource], other: list[TickSource], first: int, last: int, limit: int
    ) -> set[int]:
        """The other ticks count if all have succeeded, unless they are among the expected."""
        ticks = set(ticks_of(expected, first, last, limit))
        others = ticks if other == expected else set(ticks_of(other, first, last, limit))
        return ticks if others <= ticks or any(map(self.lacking, others)) else others

    def command_for(self, schedule: str, awaited: int, first: int, last: int) -> str:
        """Returns the command that runs the `awaited` tick of a schedule, and the missing ones from
        `first` to `last`; only the first one if no backfill can run it."""
        planned = self.schedules.get(schedule)
        if planned is None or not is_planned(planned) or schedule not in self.planners(first):
            tz = self.sources[0].tz
            when = _local(first, tz).isoformat(timespec="seconds")
            return f"grampus run start {self._name} --tick {when}"

        name = partial(tick_argument, [planned], tz=planned.tz)
        # A backfill would leave out a tick that has succeeded without the awaited task.
        is_done = self._has_succeeded(schedule if is_named(schedule) else self._name, awaited)
        again = " --only all" if is_done else ""
        return f"grampus backfill start {schedule} --from {name(first)} --to {name(last)}{again}"


def _local(tick: int, tz: str) -> datetime.datetime:
    return datetime.datetime.fromtimestamp(tick / 1000, zoneinfo.ZoneInfo(tz))
