"""Decides which dates a table is missing, from the names of its partitions.

A date after the table's first one is missing if it has no partition, unless the partition was
dropped, the table regularly pauses then, or the tick that loads it has succeeded.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from datetime import datetime, timedelta
from itertools import islice, pairwise
from typing import NamedTuple
from zoneinfo import ZoneInfo

from grampus.domain.datasets.periods import Unit, number_of, read_period, start_of, unit_of
from grampus.domain.schedules.schedule import is_planned, next_tick, time_of_local
from grampus.domain.workflow import Schedule

#: Only so many dates without a partition are examined, the newest ones.
MAX_ABSENT = 10_000
#: The periods of a day, a week and a year.
_CYCLES = {"hour": 24, "day": 7, "month": 12}


class Timeline(NamedTuple):
    """The dates of a table, as the numbers of their periods."""

    unit: Unit
    newest: int
    #: The stretches without a partition, oldest first.
    holes: list[range]
    #: The positions in the unit's cycle that it uses, and for hours also those in the week.
    phases: Collection[int]
    weekdays: Collection[int]

    def is_usual(self, number: int) -> bool:
        is_usual_day = self.unit != "hour" or number // 24 % 7 in self.weekdays
        return is_usual_day and number % _CYCLES[self.unit] in self.phases


def line_up(names: Collection[str]) -> Timeline | None:
    """Returns None unless most of the names have dates."""
    periods = [period for name in names if (period := read_period(name))]
    if 2 * len(periods) <= len(names):
        return None
    unit = unit_of(periods)
    numbers = sorted({number_of(unit, each.start) for each in periods})
    holes = [range(before + 1, after) for before, after in pairwise(numbers) if after > before + 1]
    weekdays = _find_phases({each // 24 for each in numbers}, 7) if unit == "hour" else ()
    return Timeline(unit, numbers[-1], holes, _find_phases(numbers, _CYCLES[unit]), weekdays)


def _find_phases(numbers: Collection[int], cycle: int) -> Collection[int]:
    """A table that has had no Sunday in three weeks isn't missing its Sundays."""
    counts = Counter(each % cycle for each in numbers)
    is_regular = max(numbers) - min(numbers) >= 2 * cycle and min(counts.values()) > 1
    return set(counts) if is_regular else range(cycle)


class Loads:
    """Relates a table's periods to the ticks of the schedule that writes it."""

    def __init__(self, unit: Unit, schedule: Schedule, tz: str, partition: str, tick: int | None):
        """`tick` has written `partition`. Without such an example, each loads its own period."""
        self._unit, self._schedule, self._zone = unit, schedule, ZoneInfo(tz)
        self._first_tick = (schedule.start and next_tick(schedule, 0)) or 0
        #: By how many periods a tick follows the partition that it writes.
        self._lag = 0
        if tick is not None and (example := read_period(partition)):
            self._lag = self._period_of(tick) - number_of(unit, example.start)

    def written_by(self, tick: int) -> int:
        return self._period_of(tick) - self._lag

    def begin(self, number: int) -> int:
        """Returns the earliest time, in ms, at which a tick would load that period."""
        return time_of_local(start_of(self._unit, number + self._lag), self._zone)

    def is_settled(self, number: int, succeeded: Sequence[int]) -> bool:
        """Returns True if a backfill would add nothing. `succeeded` has ticks in their order."""
        begin = self.begin(number)
        # With a lag, the names could also be in UTC, whose clocks skip no hour in spring.
        if not self._lag and begin == self.begin(number + 1):
            return True
        at = bisect_left(succeeded, begin)
        last = self._loaded_with(number) or number
        return at < len(succeeded) and succeeded[at] < self.begin(last + 1)

    def backfill_range(self, gap: Sequence[int]) -> tuple[str, str] | None:
        """Returns --from and --to, or None if the gap is outside the schedule's start and end."""
        if not (loaded := list(filter(None, map(self._loaded_with, gap)))):
            return None
        first = start_of(self._unit, loaded[0] + self._lag)
        last = start_of(self._unit, loaded[-1] + self._lag + 1) - timedelta(minutes=1)
        form = "%Y-%m-%dT%H:%M" if self._unit == "hour" else "%Y-%m-%d"
        return first.strftime(form), last.strftime(form)

    def _loaded_with(self, number: int) -> int | None:
        """A period without a tick of its own belongs to the next one that has a tick."""
        if not is_planned(self._schedule):
            return number  # It follows the ticks of another workflow.
        if self.begin(number + 1) <= self._first_tick:
            return None
        tick = next_tick(self._schedule, self.begin(number) - 1)
        return None if tick is None else self.written_by(tick)

    def _period_of(self, tick: int) -> int:
        return number_of(self._unit, datetime.fromtimestamp(tick // 1000, self._zone))


def find_absent(timeline: Timeline, last: int) -> list[int]:
    """Returns the usual periods up to `last` that have no partition, in their order."""

    def newest_first() -> Iterator[int]:
        for hole in reversed([*timeline.holes, range(timeline.newest + 1, last + 1)]):
            yield from reversed(hole)

    return sorted(filter(timeline.is_usual, islice(newest_first(), MAX_ABSENT)))


def join_gaps(timeline: Timeline, missing: Sequence[int]) -> list[list[int]]:
    """Groups the periods that have at most a regular pause between them."""
    gaps: list[list[int]] = []
    for number in missing:
        if gaps and not any(map(timeline.is_usual, range(gaps[-1][-1] + 1, number))):
            gaps[-1].append(number)
        else:
            gaps.append([number])
    return gaps
