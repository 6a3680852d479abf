"""Computes the window of a run: its tick, the tick before it, and their time zone.

Templates see it as `tick.end`, `tick.start` and `tick.tz`. A run that another run leads to gets the
window of that run, so that both work on the same days.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import date
from typing import Any, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.schedules.planned_ticks import beginnings_of, previous_tick, read_planned_tick
from grampus.domain.schedules.schedule import is_planned, next_tick
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.templates.template import tick_scope
from grampus.domain.workflow import Schedule, Workflow
from grampus.errors import InvalidInput

#: Returns the newest version of a workflow, or None.
Find = Callable[[str], Workflow | None]
#: Maximum length of a chain of workflows that start after each other, and the most sources that
#: are collected along it.
_MAX_DEPTH, _MAX_SOURCES = 20, 100


class Window(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The time that a run works on. It is part of commands, so its fields never change."""

    #: The tick, in wall ms.
    end: int
    tz: str = "UTC"
    #: The tick before it; None if there is none. The window of a follower with `per` begins at its
    #: tick, so it has its other end here, which is later.
    start: int | None = None
    #: Full name of the schedule that the window comes from, which may be one of another workflow;
    #: "" if there is none.
    schedule: str = ""

    @property
    def begin(self) -> int:
        """`tick.start`, in wall ms."""
        return self.end if self.start is None else min(self.start, self.end)

    @property
    def is_period(self) -> bool:
        return self.start is not None and self.start > self.end

    def scope(self) -> dict[str, Any]:
        """Returns the fields of `tick` in templates. Raises InvalidInput if this machine does not
        know the time zone."""
        return tick_scope(self.end, self.tz, self.start)


class TickSource(NamedTuple):
    """A schedule of a workflow, and the schedule that determines its ticks. The two differ if it
    starts after another workflow."""

    name: str
    #: The time zone of its runs.
    tz: str
    ticks: Schedule


def tick_sources(
    workflow: Workflow, name: str = "", find: Find | None = None, depth: int = 0
) -> list[TickSource]:
    """Returns the sources of the schedule with this full name. If the workflow has no such
    schedule, returns those of all its schedules."""
    known = schedules_of(workflow)
    found = list[TickSource]()
    for each, schedule in ({name: known[name]} if name in known else known).items():
        followed = None
        if schedule.after and schedule.per is None and find is not None and depth < _MAX_DEPTH:
            followed = find(schedule.after[0])
        earlier = [] if followed is None else tick_sources(followed, "", find, depth + 1)
        found += [TickSource(each, _zone(schedule, one.tz), one.ticks) for one in earlier]
        if not earlier:
            own = replace(schedule, tz=schedule.tz or "UTC")
            found.append(TickSource(each, own.tz, own))
        if len(found) >= _MAX_SOURCES:
            break
    return found


def _zone(schedule: Schedule, followed: str) -> str:
    """Returns the time zone of a run that starts after a run in the zone `followed`."""
    return followed if schedule.inherits_tz or not schedule.tz else schedule.tz


def common_zone(sources: Sequence[TickSource]) -> str:
    """Returns the time zone that all sources have, otherwise UTC."""
    zones = {each.tz for each in sources}
    return zones.pop() if len(zones) == 1 else "UTC"


def window_at(sources: Sequence[TickSource], tick: int) -> Window:
    """Returns the window of a run for a tick. Among several sources, the first one that has
    planned this tick counts. If none has, the window has no start."""
    fitting = sources
    if len(sources) > 1:
        fitting = [each for each in sources if previous_tick(each.ticks, tick + 1) == tick]
    if not fitting:
        return Window(tick, common_zone(sources))
    name, tz, ticks = fitting[0]
    if ticks.per is not None and previous_tick(ticks, tick + 1) == tick:
        return Window(tick, tz, next_tick(beginnings_of(ticks.per, ticks.tz), tick), name)
    return Window(tick, tz, previous_tick(ticks, tick), name)


def read_window_of(workflow: Workflow, sources: Sequence[TickSource], given: str | date) -> Window:
    """Returns the window of the tick that a user names; see `read_tick`. A date means the single
    tick that the sources have on it. Raises InvalidInput."""
    tz, planned = common_zone(sources), [each.ticks for each in sources if is_planned(each.ticks)]
    own = schedules_of(workflow)
    try:
        return window_at(sources, read_planned_tick(workflow.name, planned, tz, given))
    except InvalidInput:
        if any(each.name in own and is_planned(own[each.name]) for each in sources):
            raise
    # Without planned ticks of its own, a workflow runs for any date: from its midnight on.
    return window_at(sources, read_planned_tick(workflow.name, (), tz, given))


def own_window(workflow: Workflow, tick: int, name: str = "", find: Find | None = None) -> Window:
    """Returns the window of a run that has none from another run. `name` is the full name of the
    schedule that starts it, or ""."""
    return window_at(tick_sources(workflow, name, find), tick)


def passed_window(window: Window, workflow: Workflow) -> Window:
    """Returns the window of a run of `workflow` that a run with `window` starts. If that window
    has no start, the previous tick of the workflow's own schedule is used."""
    if window.start is not None:
        return window
    return replace(window, start=own_window(workflow, window.end).start)


def followed_window(window: Window, name: str, schedule: Schedule) -> Window:
    """Returns the window of the run that a schedule starts after a run with `window`."""
    return replace(window, tz=_zone(schedule, window.tz), schedule=name)
