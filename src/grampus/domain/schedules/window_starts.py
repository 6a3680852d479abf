"""The rules by which windows meet when a schedule is changed or replaced."""

from __future__ import annotations

from collections.abc import Mapping

from grampus.domain.schedules.planned_ticks import previous_tick
from grampus.domain.workflow import Schedule

_TIMING = ("cron", "every", "tz", "start", "end", "not_on", "postpone", "after", "per")


def has_same_ticks(one: Schedule, other: Schedule) -> bool:
    return all(getattr(one, field) == getattr(other, field) for field in _TIMING)


def has_tick(schedule: Schedule, tick: int) -> bool:
    return previous_tick(schedule, tick + 1) == tick


def is_next(old: Schedule, last: int, new: Schedule, tick: int) -> bool:
    """Returns True if a `tick` of the new schedule can directly follow the `last` one of the old:
    there is a moment for the change at which neither has a tick in between."""
    usual_start = previous_tick(new, tick)
    change = tick if usual_start is None else usual_start + 1
    return change <= last or previous_tick(old, change) == last


def find_predecessor(name: str, new: Mapping[str, Schedule], gone: Mapping[str, Schedule]) -> str:
    """Returns which of the schedules that are gone is replaced by the new one `name`, or "". Each
    is replaced by the new ones that are most like it. Among equals, the first in `gone` counts."""
    likeness = {
        old: _likeness(new[name], schedule)
        for old, schedule in gone.items()
        if _likeness(new[name], schedule) == max(_likeness(x, schedule) for x in new.values())
    }
    return max(likeness, key=likeness.__getitem__, default="")


def _likeness(one: Schedule, other: Schedule) -> tuple[bool, bool]:
    """Params say more than times about which data a schedule loads."""
    return one.params == other.params, has_same_ticks(one, other)
