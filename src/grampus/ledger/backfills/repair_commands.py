"""Commands about repairs. `SteerBackfill` pauses, resumes, cancels and retries them."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.schedule_names import is_named, workflow_of
from grampus.domain.schedules.window import Window
from grampus.ledger.commands import Command

NO_END = 2**62


class Scope(Struct, frozen=True, forbid_unknown_fields=True):
    """Which dates a repair is about."""

    #: A workflow, or the full name of one of its schedules.
    name: str
    first: int = -NO_END
    last: int = NO_END
    #: Also the dates that depend on those.
    dependents: bool = False
    #: The workflows in which it looks for dependents.
    pipeline: tuple[str, ...] = ()
    #: The workflows that its author may run. It leaves the dates of all others.
    allowed: tuple[str, ...] = ()
    #: Each date that it runs becomes due for its followers, even if they went live later.
    asks_followers: bool = False
    #: It may run an older date on a dataset that runs add to.
    may_append: bool = False
    #: The leader has started it for `repair: auto`.
    is_automatic: bool = False

    def names(self, schedule: str) -> bool:
        """A run by hand counts for every schedule."""
        if is_named(self.name):
            return schedule in (self.name, workflow_of(self.name))
        return workflow_of(schedule) == self.name

    def covers(self, date: Date) -> bool:
        return self.names(date[0]) and self.first <= date[1] <= self.last


class BeginRepair(Command, frozen=True, tag="begin-repair"):
    """Answer: its ID, and False if an equal one is running. That one then tries its failed dates
    again."""

    at: int
    backfill: str
    scope: Scope
    by: str
    #: The oldest and the newest tick of its first plan, and the number of those dates.
    first: int = 0
    last: int = 0
    ticks: int = 0
    #: For each workflow.
    max_parallel: int = 1
    max_failed: int = 10
    #: A backfill of the scope's own dates. The repair begins when that has ended.
    cause: str = ""


class FireRepair(Command, frozen=True, tag="fire-repair"):
    """Creates a run for a date. Refused if the date has had another one since the leader looked.
    Answer: "run", or "failed" without `params`."""

    at: int
    epoch: int
    backfill: str
    schedule: str
    tick: int
    #: The date's state, and its newest run or "".
    was: str
    source: str
    #: Why it runs, or why it can't.
    reason: str
    run: str
    version: int
    params: bytes | None
    #: A `Selection` that continues `source`. With "", every task runs.
    selection: str
    window: Window | None
    #: How many other dates are certain to follow.
    remaining: int


class LeftDate(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    schedule: str
    tick: int
    was: str
    reason: str


class EndRepair(Command, frozen=True, tag="end-repair"):
    """Says that a repair has nothing more to start."""

    at: int
    epoch: int
    backfill: str
    #: The first of the dates that stay unfinished, although no run of it has failed for them.
    left: tuple[LeftDate, ...]
    #: How many more there are.
    unlisted: int = 0
