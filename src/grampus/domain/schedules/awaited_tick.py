"""Computes the tick for which a task waits: `wait: {after: load/orders, tick: -4h}`."""

from __future__ import annotations

import datetime
import zoneinfo
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from grampus.domain.schedules.planned_ticks import previous_tick
from grampus.domain.schedules.schedule import FIRST_TICK, LAST_TICK, end_of, is_planned
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.window import TickSource
from grampus.domain.templates.expressions import date_filters
from grampus.domain.templates.moment import Moment
from grampus.domain.templates.references import TemplateError
from grampus.domain.workflow import Workflow

#: Value of `tick` for the tick before the newest one.
PREVIOUS = "previous"
#: Value of `tick` for every tick in the window of the run.
ALL = "all"
#: Maximum length of a chain of workflows that start after each other, up to one with planned ticks.
_MAX_DEPTH = 20


def awaited_tick(
    name: str, tick: int, tz: str, moved: str | None, find: Callable[[str], Workflow | None]
) -> int | None:
    """Returns the newest planned tick of a workflow that is not after the `tick` of a run; None if
    there is none.

    `moved` is the field `tick` of the wait. It is a duration such as `-4h`, by which the tick of
    the run is moved first in the time zone `tz`, or PREVIOUS. `find` returns the newest version of
    a workflow, or None. Raises TemplateError."""
    if moved is None or moved == PREVIOUS:
        newest = _newest_before(name, tick + 1, find)
        return newest if moved is None or newest is None else _newest_before(name, newest, find)
    return _newest_before(name, move_tick(tick, tz, moved) + 1, find)


def newest_tick(sources: Sequence[TickSource], before: int) -> int | None:
    """Returns the newest tick of the sources that is earlier than `before`, or None."""
    found = (previous_tick(each.ticks, before) for each in sources)
    return max((tick for tick in found if tick is not None), default=None)


def end_of_search(
    sources: Sequence[TickSource], tick: int, tz: str, moved: str | None, is_own: bool
) -> int | None:
    """Returns the time before which a wait takes the newest tick of the sources. Returns
    None for PREVIOUS if they have no tick up to that of the run.

    `is_own` is True if the run belongs to the awaited workflow. Raises TemplateError."""
    if moved != PREVIOUS:
        return (tick if moved in (None, ALL) else move_tick(tick, tz, str(moved))) + 1
    if is_own:
        return tick  # A run that a user starts between two ticks follows the earlier one.
    return newest_tick(_unbounded(sources, tick, free_days=True), tick + 1)


def left_out(
    sources: Sequence[TickSource], before: int, newest: int, skips_free_days: bool
) -> tuple[int, str] | None:
    """Returns a tick on a later day than `newest` that the sources would have before `before`
    without their `end` and `not_on`, with the reason why they have not. Otherwise returns None."""
    found = []
    for real, source in zip(sources, _unbounded(sources, before, not skips_free_days), strict=True):
        tick = previous_tick(source.ticks, before) if real != source else None
        zone = zoneinfo.ZoneInfo(real.ticks.tz)
        if tick is not None and _day(tick, zone) > _day(newest, zone):
            has_ended = tick > end_of(real.ticks)
            found.append(
                (tick, "its schedule has ended" if has_ended else "that day is in `not_on`")
            )
    return max(found, default=None)


def without_start(sources: Sequence[TickSource]) -> list[TickSource]:
    return [each._replace(ticks=replace(each.ticks, start=None)) for each in sources]


def _unbounded(sources: Sequence[TickSource], now: int, free_days: bool) -> list[TickSource]:
    """Returns the sources without `end` if all have ended by `now`, and with `free_days` without
    `not_on`. A postponed tick isn't left out."""
    schedules = [each.ticks for each in sources]
    if all(end_of(each) < now for each in schedules if is_planned(each) or each.per):
        schedules = [replace(each, end=None) for each in schedules]
    if free_days:
        schedules = [each if each.postpone else replace(each, not_on=()) for each in schedules]
    return [each._replace(ticks=ticks) for each, ticks in zip(sources, schedules, strict=True)]


def _day(tick: int, zone: zoneinfo.ZoneInfo) -> datetime.date:
    return datetime.datetime.fromtimestamp(tick / 1000, zone).date()


def move_tick(tick: int, tz: str, by: str) -> int:
    """Moves a tick by a duration such as `-1d`, and returns the time in ms. Raises
    TemplateError."""
    local = datetime.datetime.fromtimestamp(tick / 1000, zoneinfo.ZoneInfo(tz))
    found: Moment = date_filters.shift(Moment.of(local), by)
    return min(max(round(found.when.timestamp() * 1000), FIRST_TICK), LAST_TICK)


def _newest_before(
    name: str, before: int, find: Callable[[str], Workflow | None], depth: int = 0
) -> int | None:
    """Returns the newest planned tick earlier than `before`. If the workflow starts after another
    one, its ticks are those of the other workflow, or the beginnings of periods."""
    workflow = None if depth > _MAX_DEPTH else find(name)
    found = []
    for schedule in () if workflow is None else schedules_of(workflow).values():
        if schedule.after and schedule.per is None:
            found.append(_newest_before(schedule.after[0], before, find, depth + 1))
        else:
            found.append(previous_tick(schedule, before))
    return max((tick for tick in found if tick is not None), default=None)


def check_move(text: str) -> None:
    """Raises TemplateError unless `text` is a valid value for `tick` of a wait."""
    if text in (PREVIOUS, ALL):
        return
    try:
        date_filters.read_shift(text)
    except TemplateError:
        raise TemplateError(
            f"{text[:40]!r} is not a tick: write -4h, -1d, previous or all"
        ) from None
