"""Decides which deadlines have passed, and when the next ones are. It does no I/O.

The ledger decides whether a run was late. It also has all state, so a new leader continues where
the last one stopped.

- The ledger gets the command `GRACE_MS` after the deadline, because workers may still report
  attempts that ended before it.
- If several deadlines of a workflow have passed, for example while no server ran, only the oldest
  and the newest are decided.
"""

from __future__ import annotations

from typing import NamedTuple, Protocol

from grampus.domain.workflow import Schedule
from grampus.ledger.commands import Command
from grampus.ledger.deadlines.commands import PassDeadline, PassRunDeadline, PlanDeadline
from grampus.ledger.deadlines.views import Deadlines, DeadlineView

#: Time between a deadline and the command that passes it, in ms.
GRACE_MS = 5_000
#: Maximum number of commands of one step, so that it stays short.
MAX_COMMANDS = 100
_DAY = 86_400_000
#: Lengths in ms of the periods before a deadline in which the last tick is searched, one after the
#: other. Most ticks are found in the first one.
_SPANS = (_DAY, 8 * _DAY, 40 * _DAY, 400 * _DAY, 5 * 366 * _DAY)


class Calendar(Protocol):
    """Computes moments and ticks. Its results depend only on the arguments."""

    def after(self, schedule: Schedule, ms: int) -> int | None:
        """Returns the first tick after the wall time `ms`, or None if there is none."""
        ...

    def between(
        self, schedule: Schedule, first: int, until: int, limit: int
    ) -> tuple[int, tuple[int, ...]]:
        """Returns how many ticks there are from `first` to `until`, and the newest `limit` of them
        in ascending order."""
        ...

    def offset(self, tz: str, ms: int) -> int:
        """Returns the difference between the local time of a time zone and UTC, in ms."""
        ...


class DeadlineDecisions(NamedTuple):
    commands: list[Command]
    #: Latest wall time in ms of the next step, or None if there is nothing to wait for.
    wake_at: int | None


def decide(epoch: int, now: int, known: Deadlines, calendar: Calendar) -> DeadlineDecisions:
    """Returns the commands that the leader proposes at the wall time `now`, in ms."""
    commands: list[Command] = []
    times = [] if known.next_moment is None else [known.next_moment + GRACE_MS]
    for view in known.workflows:
        if command := _decide_workflow(epoch, now, view, calendar):
            commands.append(command)
        elif view.moment is not None:
            times.append(view.moment + GRACE_MS)
    for run, due, tz in ((each.run, each.due, each.tz) for each in known.runs):
        if due + GRACE_MS <= now:
            commands.append(PassRunDeadline(now, epoch, run, due, calendar.offset(tz, due)))
        else:
            times.append(due + GRACE_MS)
    if commands:
        return DeadlineDecisions(commands[:MAX_COMMANDS], now)
    return DeadlineDecisions([], min(times, default=None))


def _decide_workflow(
    epoch: int, now: int, view: DeadlineView, calendar: Calendar
) -> PlanDeadline | PassDeadline | None:
    name, version, moment, moments = view.workflow, view.version, view.moment, view.moments
    if view.since is not None:
        first = calendar.after(moments, view.since)
        return PlanDeadline(now, epoch, name, version, None, first)
    if moment is None:
        return None
    if moment + GRACE_MS > now:
        if calendar.between(moments, now + 1, moment - 1, 1)[0] > 1:
            # It was planned by a clock that was far ahead.
            return PlanDeadline(now, epoch, name, version, moment, calendar.after(moments, now))
        return None
    missed, newest = calendar.between(moments, moment + 1, now - GRACE_MS, 1)
    following = newest[0] if missed else calendar.after(moments, max(now - GRACE_MS, moment))
    tick = _last_before(view.schedule or moments, moment, calendar)
    offset = calendar.offset(moments.tz, moment)
    return PassDeadline(now, epoch, name, version, moment, tick, following, offset)


def _last_before(schedule: Schedule, moment: int, calendar: Calendar) -> int | None:
    """Returns the newest tick before `moment`, or None."""
    for span in _SPANS:
        _, newest = calendar.between(schedule, moment - span, moment - 1, 1)
        if newest:
            return newest[0]
    return None
