"""Schedules with `after`, which start runs when other workflows have succeeded.

If `after` names one workflow, each of its planned ticks that has succeeded starts a run. If it
names several, a run starts for each period in which all of them have planned ticks and all these
ticks have succeeded. Periods begin at the ticks of a cron line in the time zone of the schedule.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple, get_args

from grampus.domain.schedules.event_schedule import check_unplanned
from grampus.domain.schedules.planned_ticks import beginnings_of, previous_tick
from grampus.domain.schedules.schedule import (
    FIRST_TICK,
    LAST_TICK,
    is_planned,
    next_tick,
    ticks_between,
)
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.workflow import Per, Schedule, Workflow
from grampus.errors import Problem
from grampus.ids import is_name

#: Maximum number of workflows that one schedule can name.
MAX_NAMES = 100
#: A period in which one workflow has more ticks never counts as complete, because the ledger does
#: not keep all of them.
MAX_TICKS = 10_000
#: Maximum length of a chain of workflows that start after each other, up to one with planned ticks.
_MAX_DEPTH = 20


class Period(NamedTuple):
    """A time range in wall ms. Both ends are included."""

    begin: int
    end: int


def check_following(workflow: str, schedule: Schedule) -> Iterator[Problem]:
    """Yields the problems of `after` and `per`."""
    names = schedule.after
    if schedule.newest and schedule.per is None:
        yield Problem("`newest` is for a schedule with `per`", field="schedule.newest")
    if not names:
        if schedule.per is not None:
            yield Problem("`per` is for a schedule with `after`", field="schedule.per")
        if schedule.order_only:
            text = "`order_only` is for a schedule with `after`"
            yield Problem(text, field="schedule.order_only")
        return
    yield from check_unplanned(schedule, "each success starts a run, so that none is skipped")
    for name in names:
        if not is_name(name):
            text = "not the name of a workflow"
            yield Problem(text, field="schedule.after", found=repr(name), allowed="load, or [a, b]")
        elif name == workflow:
            yield Problem("a workflow cannot start after itself", field="schedule.after")
    if len(set(names)) < len(names):
        yield Problem("a workflow is named twice", field="schedule.after")
    if len(names) > MAX_NAMES:
        found, allowed = f"{len(names)} names", f"at most {MAX_NAMES}"
        yield Problem("too many workflows", field="schedule.after", found=found, allowed=allowed)
    if len(names) > 1 and schedule.per is None:
        text = (
            "several workflows rarely share a tick: specify the period that gets one run, such as"
            " `per: day`"
        )
        yield Problem(text, field="schedule.per", allowed=", ".join(get_args(Per)))


def period_of(schedule: Schedule, tick: int) -> Period:
    """Returns the period that contains a tick. `per` has to be set. The first and the last period
    end where schedules have no ticks, because a user can start a run for any tick."""
    assert schedule.per is not None
    beginnings = beginnings_of(schedule.per, schedule.tz)
    begin, following = previous_tick(beginnings, tick + 1), next_tick(beginnings, tick)
    return Period(
        FIRST_TICK if begin is None else begin, LAST_TICK if following is None else following - 1
    )


def planned_in(
    name: str, period: Period, find: Callable[[str], Workflow | None], depth: int = 0
) -> set[int]:
    """Returns the planned ticks of a workflow in a period. If there are more than MAX_TICKS, some
    are missing. `find` returns the newest version of a workflow, or None.

    For a workflow that starts after others, these are the ticks or periods for which it starts."""
    workflow = None if depth > _MAX_DEPTH else find(name)
    found = set[int]()
    for schedule in () if workflow is None else schedules_of(workflow).values():
        if is_planned(schedule):
            found.update(ticks_between(schedule, *period, MAX_TICKS + 1)[1])
        elif schedule.after and schedule.per is None:
            found |= planned_in(schedule.after[0], period, find, depth + 1)
        elif schedule.per is not None:
            beginnings = beginnings_of(schedule.per, schedule.tz)
            for begin in ticks_between(beginnings, *period, MAX_TICKS + 1)[1]:
                inner = period_of(schedule, begin)
                if all(planned_in(each, inner, find, depth + 1) for each in schedule.after):
                    found.add(begin)
    return found
