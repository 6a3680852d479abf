"""Defines the answers about backfills, which are runs for planned ticks of the past. Ticks are
datetimes with the offset of their schedule's time zone."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from msgspec import Struct

from grampus.sdk.answers.reruns import DependentRun, RerunStep


class RepairGroup(Struct, frozen=True, kw_only=True):
    """Ticks that a backfill of selected tasks treats alike.

    `action`: "repair" or "skip"; "wait" if the run has to end first; "whole" if every task runs;
        "stop" if these ticks keep the backfill from starting.
    `ticks`: the first ten of `count`.
    `add`: the tasks that you have to select as well, to remove the obstacle.
    """

    action: str
    reason: str = ""
    count: int
    ticks: tuple[datetime, ...]
    last: datetime
    steps: tuple[RerunStep, ...] = ()
    add: tuple[str, ...] = ()


class PlannedDate(Struct, frozen=True, kw_only=True):
    """A tick in the plan of a backfill.

    `schedule`: a workflow, or the full name of one of its schedules.
    `cause`: such as "used load of 2026-12-02 02:00, which ran again".
    `tasks`: it runs again from these. Without any, every task runs.
    """

    schedule: str
    tick: datetime
    cause: str = ""
    tasks: tuple[str, ...] = ()


class BackfillPreview(Struct, frozen=True, kw_only=True):
    """What a backfill would do.

    `ticks`: number of planned ticks. `runs`: how many of them get a run.
    `first`, `last`: the first and the last tick in the time zone of the schedule.
    `groups`, `obstacle`: with `tasks`, the plan, and why it can't start.
    `dates`: with `only="outdated"`, the plan.
    `without_run`: followers that have no run, and only get one with `without_run="run"`.
    `notes`: what you should know before it starts.
    `question`: why the repair only starts with `confirmed=True`.
    """

    workflow: str
    version: int
    ticks: int
    runs: int
    first: datetime
    last: datetime
    groups: tuple[RepairGroup, ...] = ()
    obstacle: str | None = None
    dependents: tuple[DependentRun, ...] = ()
    dates: tuple[PlannedDate, ...] = ()
    without_run: tuple[PlannedDate, ...] = ()
    notes: tuple[str, ...] = ()
    question: str | None = None


class FailedTick(Struct, frozen=True, kw_only=True):
    """A tick of a backfill whose run has failed or was cancelled.

    `run`: id of the run, or None if none could be created: see `reason`.
    """

    tick: datetime
    run: str | None = None
    state: str
    reason: str = ""


class RepairDate(Struct, frozen=True, kw_only=True):
    """A date that a repair has run, or has yet to run.

    `state`: `WAITING`, `RUNNING`, `SUCCEEDED`, `FAILED` or `CANCELLED`.
    `run`: the newest run that the repair has started for it, or None.
    `cause`: why it runs, or why it hasn't succeeded.
    """

    schedule: str
    tick: datetime
    state: str
    run: str | None = None
    cause: str = ""


class Backfill(Struct, frozen=True, kw_only=True):
    """A backfill.

    `schedule`: the workflow, or the full name of one of its schedules: `load/eu`.
    `state`: `RUNNING`, `PAUSED`, `SUCCEEDED`, `FAILED` or `CANCELLED`.
    `reason`: why its next run waits, or why it is paused or cancelled.
    `first`, `last`, `next`: planned ticks in the time zone of the schedule.
    `ticks`: number of planned ticks. `passed`: those that needed no run.
    `active`, `succeeded`, `failed`, `cancelled`: ticks by what their run does, or has done.
    `reverse`: True if the newest tick comes first.
    `cause`: the backfill or run whose dependents this one reruns, if any.
    `failures`: the first ticks that have not succeeded; only from `Backfills.show`.
    `outdated`: once it has ended, how many dates its runs have left outdated; likewise.
    `left_behind`: once it has ended, for how many of its dates each follower has no run; likewise.
    `dates`: the plan and progress of a repair, up to 1,000 dates; likewise.
    """

    id: str
    workflow: str
    schedule: str = ""
    version: int
    state: str
    reason: str = ""
    only: str = "missing"
    params: dict[str, Any] = {}
    first: datetime
    last: datetime
    next: datetime | None = None
    ticks: int
    passed: int = 0
    active: int = 0
    succeeded: int = 0
    failed: int = 0
    cancelled: int = 0
    max_parallel: int = 1
    max_failed: int = 10
    reverse: bool = False
    tasks: tuple[str, ...] = ()
    from_failure: bool = False
    without_run: str = "stop"
    dependents: bool = False
    cause: str = ""
    by: str = ""
    created: datetime
    ended: datetime | None = None
    failures: list[FailedTick] = []
    outdated: int = 0
    left_behind: dict[str, int] = {}
    dates: tuple[RepairDate, ...] = ()

    @property
    def final(self) -> bool:
        """True when the backfill has ended."""
        return self.ended is not None

    @property
    def done(self) -> int:
        """Number of ticks about which nothing more happens by itself."""
        return self.passed + self.succeeded + self.failed + self.cancelled
