"""Says how a workflow uses its tick, and so which of its ticks are dates that need a run."""

from __future__ import annotations

import datetime
import zoneinfo
from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

from grampus.domain.schedules.planned_ticks import previous_tick
from grampus.domain.schedules.schedule import next_tick, ticks_between, time_of_local
from grampus.domain.workflow import Schedule


class Grain(IntEnum):
    """The finest part of its tick that a workflow can see."""

    NOTHING = 0
    YEAR = 1
    MONTH = 2
    DAY = 3
    HOUR = 4
    EXACT = 5


class TickUse(NamedTuple):
    grain: Grain = Grain.NOTHING
    #: It uses `tick.start` or `tick.covered`, so its runs work on the time before their ticks.
    has_window: bool = False
    #: It uses `tick.covered`, so one run makes up for the ticks before it.
    catches_up: bool = False

    @property
    def is_dated(self) -> bool:
        return self.grain != Grain.NOTHING

    @property
    def needs_its_dates(self) -> bool:
        """True if no later run would make up for a date that is skipped."""
        return self.is_dated and not self.catches_up

    def is_date(self, schedule: Schedule, tick: int) -> bool:
        """Returns True if a planned tick is a date. Of consecutive ticks that render the same
        values, such as a poller's `tick.date`, only the last one is."""
        if self.grain in (Grain.NOTHING, Grain.EXACT):
            return self.is_dated
        neighbors = [next_tick(schedule, tick)]
        if self.has_window:
            neighbors.append(previous_tick(schedule, tick))
        return any(
            each is None or not self.looks_same(each, tick, schedule.tz) for each in neighbors
        )

    def newest_dates(self, schedule: Schedule, first: int, last: int, limit: int) -> list[int]:
        """Returns at most `limit` dates from `first` to `last`, in order. The effort doesn't grow
        with the ticks between them."""
        if self.grain in (Grain.NOTHING, Grain.EXACT):
            return list(ticks_between(schedule, first, last, limit)[1]) if self.is_dated else []
        dates, tick = set[int](), previous_tick(schedule, last + 1)
        while tick is not None and tick >= first and len(dates) < limit:
            begin = self._beginning(tick, schedule.tz)
            ends = (tick, next_tick(schedule, begin - 1) or tick)
            dates.update(each for each in ends if each >= first and self.is_date(schedule, each))
            tick = previous_tick(schedule, begin)
        return sorted(dates)[-limit:]

    def looks_same(self, one: int, other: int, tz: str) -> bool:
        """Returns True if a dated workflow can't tell two ticks apart."""
        if self.grain == Grain.EXACT:
            return one == other
        return self._beginning(one, tz) == self._beginning(other, tz)

    def _beginning(self, tick: int, tz: str) -> int:
        """Returns when the tick's year, month, day or hour begins."""
        zone = zoneinfo.ZoneInfo(tz)
        local = datetime.datetime.fromtimestamp(tick / 1000, zone)
        month = local.month if self.grain >= Grain.MONTH else 1
        day = local.day if self.grain >= Grain.DAY else 1
        hour = local.hour if self.grain >= Grain.HOUR else 0
        return time_of_local(datetime.datetime(local.year, month, day, hour), zone)


NO_USE, EVERY_TICK = TickUse(), TickUse(Grain.EXACT)


def combine(uses: Iterable[TickUse]) -> TickUse:
    """Returns the use of something that has all of these."""
    grains, windows, catch_ups = zip(TickUse(), *uses, strict=True)
    return TickUse(max(grains), any(windows), any(catch_ups))
