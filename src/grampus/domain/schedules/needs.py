"""Says which ticks of other workflows a tick needs. Waits, followers and plans all use this."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from grampus.domain.schedules.following import period_of
from grampus.domain.schedules.planned_ticks import beginnings_of
from grampus.domain.schedules.schedule import ticks_between
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.window import TickSource
from grampus.domain.workflow import Schedule, Wait, Workflow


class Need(NamedTuple):
    """All ticks of a workflow or task from `first` to `last`."""

    #: Such as `load` or `load/orders`.
    name: str
    first: int
    last: int


def needs_of_follower(schedule: Schedule, tick: int) -> list[Need]:
    """Returns what has to succeed before a schedule with `after` runs for a tick."""
    first, last = (tick, tick) if schedule.per is None else period_of(schedule, tick)
    return [Need(name, first, last) for name in schedule.after]


def follower_tick(schedule: Schedule, followed: int) -> int:
    """Returns the tick of a schedule with `after` that needs the tick `followed`."""
    return followed if schedule.per is None else period_of(schedule, followed).begin


def planned_schedules(sources: Sequence[TickSource]) -> list[Schedule]:
    """Returns schedules whose planned ticks are the ticks of the sources."""
    return [
        each.ticks if each.ticks.per is None else beginnings_of(each.ticks.per, each.ticks.tz)
        for each in sources
    ]


def ticks_of(sources: Sequence[TickSource], first: int, last: int, limit: int) -> tuple[int, ...]:
    """Returns the ticks from `first` to `last` in order; at most `limit` of each source."""
    found = (ticks_between(each, first, last, limit)[1] for each in planned_schedules(sources))
    return tuple(sorted({tick for ticks in found for tick in ticks}))


def find_dependencies(workflow: Workflow) -> tuple[set[str], set[str]]:
    """Returns the names whose data a workflow uses, and those that it waits for only for order."""
    waits = [task.action for task in workflow.tasks if isinstance(task.action, Wait)]
    pairs = [(wait.after, wait.order_only) for wait in waits if wait.after is not None]
    for schedule in schedules_of(workflow).values():
        pairs += [(name, schedule.order_only) for name in schedule.after]
    used = {name for name, order_only in pairs if not order_only}
    return used, {name for name, _ in pairs} - used
