"""Reads the hours, days and months in the names of partitions. They have no time zone.

The console reads the same forms to draw its bars, in `datasets/periods.ts`.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from datetime import datetime, timedelta
from typing import Literal, NamedTuple

Unit = Literal["hour", "day", "month"]
_YEAR = r"(?:^|[=/])([12]\d{3})"
_HOUR = r"(?:(?:[T _-]|%20|/hour=|/hr=|/)(\d\d?)(?:(?::|%3A)[^/]*)?)?"
#: As `day=2026-03-01`, `year=2026/month=3/day=1/hour=5` or `2026/03`.
_SEPARATED = re.compile(rf"{_YEAR}(?:-|/month=|/)(\d\d?)(?:(?:-|/day=|/)(\d\d?){_HOUR})?(?:$|/)")
#: As `dt=20260301`.
_COMPACT = re.compile(rf"{_YEAR}(\d\d)(\d\d){_HOUR}(?:$|/)")
_FORMATS = {"hour": "%Y-%m-%d %H:00", "day": "%Y-%m-%d", "month": "%Y-%m"}


class Period(NamedTuple):
    unit: Unit
    start: datetime


def read_period(name: str) -> Period | None:
    if not (found := _SEPARATED.search(name) or _COMPACT.search(name)):
        return None
    year, month, day, hour = found.groups()
    try:
        start = datetime(int(year), int(month), int(day or 1), int(hour or 0))
    except ValueError:
        return None
    return Period("hour" if hour else "day" if day else "month", start)


def labels_of(name: str) -> set[str]:
    """Returns the levels of a partition's name apart from its date, such as `region=eu`."""
    levels, period = name.split("/"), read_period(name)
    return {
        level
        for at, level in enumerate(levels)
        if period and read_period("/".join(levels[:at] + levels[at + 1 :])) == period
    }


def unit_of(periods: Collection[Period]) -> Unit:
    """A table that has only the first or the last day of each month is a monthly one."""
    units = {each.unit for each in periods}
    if "hour" in units:
        return "hour"
    days = {each.start for each in periods}
    is_same_day = len({each.day for each in days}) == 1
    is_last_day = all((each + timedelta(days=1)).day == 1 for each in days)
    is_monthly = units == {"month"} or (len(days) > 2 and (is_same_day or is_last_day))
    return "month" if is_monthly else "day"


def number_of(unit: Unit, time: datetime) -> int:
    """Numbers the periods, so that neighbours differ by one."""
    if unit == "month":
        return time.year * 12 + time.month - 1
    return time.toordinal() * 24 + time.hour if unit == "hour" else time.toordinal()


def start_of(unit: Unit, number: int) -> datetime:
    if unit == "month":
        return datetime(number // 12, number % 12 + 1, 1)
    day, hour = divmod(number, 24) if unit == "hour" else (number, 0)
    return datetime.fromordinal(day) + timedelta(hours=hour)


def text_of(unit: Unit, number: int) -> str:
    return start_of(unit, number).strftime(_FORMATS[unit])
