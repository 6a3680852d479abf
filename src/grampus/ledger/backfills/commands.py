"""Commands about backfills. The rules of `ledger.keys.commands` apply."""

from __future__ import annotations

from typing import Literal

from grampus.ledger.backfills.selection import Selected
from grampus.ledger.commands import Command

Action = Literal["pause", "resume", "cancel", "retry"]


class StartBackfill(Command, frozen=True, tag="start-backfill"):
    """Starts a backfill. Answer: its id, and False if an equal one exists already.

    Refused while an unfinished backfill of the same schedule has ticks in the same time range."""

    at: int
    backfill: str
    #: Name of the schedule whose planned ticks it takes, and the version that declares it.
    schedule: str
    workflow: str
    version: int
    #: The params that were given, as a JSON object.
    params: bytes
    selected: Selected
    #: The first and the last planned tick in wall ms, and the number of ticks.
    first: int
    last: int
    ticks: int
    max_parallel: int
    max_failed: int
    by: str


class StartReverseBackfill(StartBackfill, frozen=True, tag="start-reverse-backfill"):
    """Starts a backfill that takes its ticks from `last` to `first`."""


class StartRepair(StartBackfill, frozen=True, tag="start-repair"):
    """Starts a backfill that reruns a part of each tick's run."""

    #: Separated by commas.
    tasks: str
    reverse: bool = False
    without_run: Literal["stop", "skip", "run"] = "stop"
    dependents: bool = False


class SteerBackfill(Command, frozen=True, tag="steer-backfill"):
    """Pauses, resumes or cancels a backfill, or runs the ticks again that did not succeed. Only
    `cancel` ends runs. Answer: the new state."""

    at: int
    backfill: str
    action: Action
    by: str


class FireBackfill(Command, frozen=True, tag="fire-backfill"):
    """Creates the run of the next tick, and skips the ticks before it that need no run.

    Compare-and-set: refused unless `position` is the next tick of the backfill. Answer: "run",
    "passed" if the tick needs no run any more, or "failed" if its params cannot be computed."""

    at: int
    epoch: int
    backfill: str
    #: True if the tick runs again because it did not succeed.
    again: bool
    position: int
    #: Number of ticks from `position` on that need no run.
    passed: int
    #: The tick to run; None if all ticks before `following` are skipped.
    tick: int | None
    following: int | None
    run: str
    #: All params as a JSON object, or None and the reason why they cannot be computed.
    params: bytes | None
    reason: str
