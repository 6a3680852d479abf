"""The plans of reruns."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class RerunStep(Struct, frozen=True, kw_only=True):
    """What a rerun does with one task or recorded call.

    `name`: such as `load`, `fit.3`, or `etl/load` in a sub-workflow.
    `action`: "reuse" or "run"; "continue" if a map or sub-workflow reuses its finished parts;
        "stop" if it would repeat finished work but isn't selected; "drop" if it no longer exists.
    """

    name: str
    action: str
    reason: str = ""


class DependentRun(Struct, frozen=True, kw_only=True):
    """A run or date that has used the data of a repaired run, directly or not.

    `run`: "" if the date has no run, so that every task runs.
    `tasks`: with `dependents=True`, it runs again from these.
    """

    run: str
    workflow: str
    tick: datetime
    tasks: tuple[str, ...] = ()
    reason: str = ""


class RerunPlan(Struct, frozen=True, kw_only=True):
    """What a rerun of the run `source` would do.

    `version`: the version that would run.
    `dynamic`: if True, a recorded call is only reused if the function makes it again.
    `omitted`: how many more steps there are.
    `obstacle`: why the rerun can't start, or None if it can.
    `add`: the tasks that you have to select as well, to remove the obstacle.
    `notes`: what you should know before it starts.
    `warnings`: names a later run of its date or group, whose data it may replace.
    """

    source: str
    workflow: str
    version: int
    dynamic: bool = False
    steps: tuple[RerunStep, ...] = ()
    omitted: int = 0
    obstacle: str | None = None
    add: tuple[str, ...] = ()
    dependents: tuple[DependentRun, ...] = ()
    notes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
