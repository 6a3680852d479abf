"""Refuses the names of partitions that two ticks would share when the clocks go back."""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from zoneinfo import ZoneInfoNotFoundError

from msgspec.structs import replace

from grampus.domain.datasets.date_names import NamedUse
from grampus.domain.flow.date_naming import name_date
from grampus.domain.scalars.duration import UNITS
from grampus.domain.scalars.time_zone import read_time_zone
from grampus.domain.schedules.planned_ticks import beginnings_of, previous_tick
from grampus.domain.schedules.schedule import is_planned, next_tick
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.window import Find, TickSource, Window, tick_sources
from grampus.domain.workflow import Schedule, StartWorkflow, Workflow
from grampus.errors import InvalidInput, Problem

#: The year from 2027-01-01 on is searched, so that the answer is the same on every day.
_BEGINNING = 1_798_761_600_000
#: Clocks that never change. Only a name for each hour tells neighboring hours apart in both.
_STEADY_ZONES = "UTC", "Etc/GMT-1"


def check_repeated_hours(workflow: Workflow, find: Find) -> Iterator[Problem]:
    """A name that is meant for several hours, such as a day's, passes."""
    if not any(task.writes or isinstance(task.action, StartWorkflow) for task in workflow.tasks):
        return
    found: dict[tuple[str, str], Problem] = {}
    with suppress(InvalidInput, ZoneInfoNotFoundError):  # Another check reports an unknown zone.
        for source in tick_sources(workflow, "", find):
            for use in _find_collisions(workflow, source, find):
                text = (
                    f"two ticks would both write {use.dataset}/{use.selectors[0]}, because the"
                    f" clocks go back in {source.tz} and that hour repeats. To keep local names,"
                    " add %z to their format, as in strftime('%Y-%m-%dT%H%z'). To name hours in"
                    " UTC, give the schedule `tz: UTC`"
                )
                problem = Problem(text, field=f"tasks.{use.task}.writes")
                found.setdefault((use.task, use.dataset), problem)
    yield from found.values()


def _find_collisions(workflow: Workflow, source: TickSource, find: Find) -> Iterator[NamedUse]:
    given = schedules_of(workflow)[source.name].params or {}

    def names(window: Window, tz: str) -> list[NamedUse]:
        return name_date(workflow, replace(window, tz=tz), given, find)

    for one, other in _find_twins(source):
        zones = source.tz, *_STEADY_ZONES
        pairs = (zip(names(one, tz), names(other, tz), strict=True) for tz in zones)
        for (use, twin), *steady in zip(*pairs, strict=True):
            if use.is_write and use == twin and all(a != b for a, b in steady):
                yield use


def _find_twins(source: TickSource) -> Iterator[tuple[Window, Window]]:
    """Yields two windows that end at the same local time, and two that begin at it."""
    ticks = source.ticks
    ticks = (
        beginnings_of(ticks.per, ticks.tz) if ticks.per else replace(ticks, start=None, end=None)
    )
    if not is_planned(ticks) or (change := _find_change(source.tz)) is None:
        return
    at, shift = change
    first = next_tick(ticks, at - shift - 1)
    if first is None or first >= at or next_tick(ticks, first + shift - 1) != first + shift:
        return
    yield _ending(ticks, first), _ending(ticks, first + shift)
    yield _beginning(ticks, first), _beginning(ticks, first + shift)


def _ending(ticks: Schedule, tick: int) -> Window:
    return Window(tick, start=previous_tick(ticks, tick))


def _beginning(ticks: Schedule, tick: int) -> Window:
    return Window(next_tick(ticks, tick) or tick, start=tick)


@lru_cache(maxsize=64)
def _find_change(tz: str) -> tuple[int, int] | None:
    """Returns when the clocks of a time zone go back, and by how many ms."""
    zone = read_time_zone(tz)

    def offset(ms: int) -> int:
        local = datetime.datetime.fromtimestamp(ms // 1000, zone)
        return round((local.utcoffset() or datetime.timedelta()).total_seconds() * 1000)

    day, quarter = UNITS["d"], 15 * UNITS["m"]
    for begin in range(_BEGINNING, _BEGINNING + 366 * day, day):
        if (shift := offset(begin) - offset(begin + day)) > 0:
            moments = range(begin, begin + day + 1, quarter)
            return next(each for each in moments if offset(each) < offset(begin)), shift
    return None
