"""A parsed cron line: the days and the times of day that it matches, without a time zone.

cronsim parses the line. Days are searched month by month, so that a line that matches once in four
years costs little. The search for a line that never matches ends after MAX_GAP_YEARS.
"""

from __future__ import annotations

import datetime
import functools
from collections.abc import Iterator

import cronsim

#: 29 February falls on a given weekday every 28 years, or after 40 years around 2100.
MAX_GAP_YEARS = 50
WEEKDAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_DAY = datetime.timedelta(days=1)


class Cron:
    """A parsed line of five fields. Raises cronsim.CronSimError if it is invalid."""

    def __init__(self, line: str) -> None:
        self._fields = cronsim.CronSim(line, datetime.datetime(2000, 1, 1))
        #: Times of day, ascending.
        self.times = tuple(
            datetime.time(hour, minute)
            for hour in sorted(self._fields.hours)
            for minute in sorted(self._fields.minutes)
        )
        #: The same times in ms after midnight.
        self.offsets = tuple((t.hour * 60 + t.minute) * 60_000 for t in self.times)
        minute, hour = line.split()[:2]
        #: True if the ticks follow the local clock when it is changed, as in Debian's cron
        #: (`wall_clock`).
        self.follows_clock = minute.startswith("*") or hour.startswith("*")

    def days(self, first: datetime.date) -> Iterator[datetime.date]:
        """Yields the matching days from `first` on. Ends after MAX_GAP_YEARS without one, and at
        the end of the calendar."""
        months, day, end = self._fields.months, first, _latest_search_day(first)
        try:
            while day < end:
                if day.month not in months:
                    day = (day.replace(day=1) + 32 * _DAY).replace(day=1)
                    continue
                if self._fields.match_day(day):
                    yield day
                    end = _latest_search_day(day)
                day += _DAY
        except OverflowError:
            return


class CronWithFreeDays(Cron):
    """A line that leaves out some dates and WEEKDAYS, or moves them to the next allowed day."""

    def __init__(self, line: str, free: tuple[str, ...], postpones: bool) -> None:
        super().__init__(line)
        self._free, self._postpones = frozenset(free), postpones

    def days(self, first: datetime.date) -> Iterator[datetime.date]:
        """At least one weekday has to be allowed."""
        start, end = first, _latest_search_day(first)
        while self._postpones and self._is_free(start - _DAY):
            start -= _DAY
        for day in super().days(start):
            while self._postpones and self._is_free(day):
                day += _DAY
            if day > end:
                return
            if day >= first and not self._is_free(day):
                yield day
                first, end = day + _DAY, _latest_search_day(day)

    def _is_free(self, day: datetime.date) -> bool:
        return WEEKDAYS[day.weekday()] in self._free or day.isoformat() in self._free


def _latest_search_day(day: datetime.date) -> datetime.date:
    return datetime.date(min(day.year + MAX_GAP_YEARS, datetime.MAXYEAR), 12, 31)


@functools.lru_cache(maxsize=4096)
def read_cron(line: str, free: tuple[str, ...] = (), postpones: bool = False) -> Cron:
    """Returns the parsed line, from a cache if possible."""
    return CronWithFreeDays(line, free, postpones) if free else Cron(line)
