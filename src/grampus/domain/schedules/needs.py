"""Says which ticks of other workflows a tick needs. Waits, followers and plans all use this."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from grampus.domain.schedules.following import Period, period_of
from grampus.domain.schedules.planned_ticks import beginnings_of, previous_tick
from grampus.domain.schedules.schedule import next_tick, ticks_between
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.tick_use import TickUse
from grampus.domain.schedules.window import TickSource
from grampus.domain.workflow import Schedule, Wait, Workflow


class Need(NamedTuple):
    """All ticks of a workflow or task from `first` to `last`."""

    #: Such as `load` or `load/orders`.
    name: str
    first: int
    last: int


class Upstream(NamedTuple):
    """The ticks of a workflow that others wait for, and how it uses them."""

    sources: Sequence[TickSource]
    use: TickUse


def needs_of_follower(
    schedule: Schedule, tick: int, find_upstream: Callable[[str], Upstream]
) -> list[Need]:
    """Returns what has to succeed before a schedule with `after` runs for a tick."""
    if schedule.per is None:
        return [Need(name, tick, tick) for name in schedule.after]
    period = period_of(schedule, tick)
    if schedule.newest:
        return [_need_of_newest(name, period, find_upstream(name)) for name in schedule.after]
    return [_need_of_all(name, period, find_upstream(name)) for name in schedule.after]


def need_of_period(wait: Wait, period: Period, upstream: Upstream) -> Need:
    """Returns what has to succeed for a wait that needs all ticks of its `period`."""
    assert wait.after is not None
    assert wait.period is not None
    if not wait.period.startswith(("today", "this_")):
        return _need_of_all(wait.after, period, upstream)
    return Need(wait.after, *period)


def _need_of_newest(name: str, period: Period, upstream: Upstream) -> Need:
    newest = max(ticks_of(upstream.sources, *period, 1), default=None)
    return Need(name, *period) if newest is None else Need(name, newest, newest)


def _need_of_all(name: str, period: Period, upstream: Upstream) -> Need:
    """A window lies before its tick, so the end of the period comes with a later tick."""
    closing = (_closing_tick(each.ticks, period) for each in upstream.sources)
    ends = filter(None, closing) if upstream.use.has_window else ()
    return Need(name, period.begin, max(ends, default=period.end))


def _closing_tick(schedule: Schedule, period: Period) -> int | None:
    """Returns the first tick after the period, if the schedule ticks more often than that."""
    closing = next_tick(schedule, period.end)
    if closing is None or (before := previous_tick(schedule, closing)) is None:
        return None
    # Days and months differ in length, so a tenth less is still once in each period.
    is_shorter = closing - before < 0.9 * (period.end - period.begin)
    return closing if is_shorter or ticks_between(schedule, *period, 1)[0] > 1 else None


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
