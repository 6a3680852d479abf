"""Filters for dates and times in templates: `shift`, `floor`, `trailing`, `through` and `strftime`.

They accept `tick.end`, a date or time of Python, or its text as in params and JSON, and return the
same kind of value. Days and longer units follow the calendar: the local time stays the same over a
clock change. Hours and minutes are counted in real time.
"""

from __future__ import annotations

import calendar
import datetime
import re
from collections.abc import Callable
from typing import Any

from grampus.domain.templates.moment import Moment
from grampus.domain.templates.references import TemplateError

DATE_FILTERS = ("shift", "floor", "strftime")
#: Newer filters, which return a list, and how long that can be.
LIST_FILTERS = ("trailing", "through")
_MAX_LISTED = 10_000
_UNITS = ("m", "h", "d", "w", "mo", "y")
_SHIFT = re.compile(r"([+-]?)((?:\d{1,6}(?:mo|[mhdwy]))+)")
_PART = re.compile(r"(\d+)(mo|[mhdwy])")
_UTC = datetime.UTC
_ALLOWED = "m, h, d, w, mo (month) or y"

_Time = datetime.date | datetime.datetime


def shift(value: object, by: str) -> Any:
    """Moves a date or time by a duration such as `-1mo`, `2d` or `-1y6mo`. The 31st minus one month
    is the last day of the previous month."""
    sign, parts = read_shift(by)
    return _change(value, lambda when: _shift(when, sign, parts))


def floor(value: object, unit: str) -> Any:
    """Returns the beginning of the minute, hour, day, week (Monday), month or year."""
    check_unit(unit)
    return _change(value, lambda when: _floor(when, unit))


def trailing(value: object, length: str, step: str | None = None) -> list[Any]:
    """Returns the dates or times that end with `value`, the oldest first. `7d` gives seven days."""
    count, unit = read_trailing(length)
    check_step(length, step)
    if step not in (None, unit):
        days = _day_number(value) - _day_number(shift(value, f"-{length}"))
        count, unit = read_trailing(f"{days}d")
    return [shift(value, f"-{back}{unit}") for back in reversed(range(count))]


def through(value: object, last: object) -> list[Any]:
    """Returns the days from `value` to `last`, both included, or none if `last` is earlier. A time
    stands for its date."""
    numbers = range(_day_number(value), _day_number(last) + 1)
    if len(numbers) > _MAX_LISTED:
        raise TemplateError(f"through lists at most {_MAX_LISTED} days, not {len(numbers)}")
    days = map(datetime.date.fromordinal, numbers)
    return [day.isoformat() if isinstance(value, str) else day for day in days]


def read_trailing(length: object) -> tuple[int, str]:
    found = _PART.fullmatch(length) if isinstance(length, str) and len(length) < 10 else None
    if found is None or not 1 <= int(found[1]) <= _MAX_LISTED:
        text = f"trailing takes a number from 1 to {_MAX_LISTED} and a unit, such as '7d'"
        raise TemplateError(f"{text}, not {str(length)[:40]!r}; units are {_ALLOWED}")
    return int(found[1]), found[2]


def check_step(length: object, step: object = None) -> None:
    """Raises TemplateError. Two weeks can mean 14 dates or two, so that needs a step."""
    count, unit = read_trailing(length)
    if unit not in ("w", "mo", "y"):
        if step not in (None, unit):
            raise TemplateError("trailing takes a step only for weeks, months and years")
    elif step not in ("d", unit):
        raise TemplateError(
            f"write trailing('{length}', 'd') for each day of that time, or"
            f" trailing('{length}', '{unit}') for only {count} of them"
        )


def _day_number(value: object) -> int:
    when = _read(value)
    return (when.when if isinstance(when, Moment) else when).toordinal()


def strftime(value: object, format: str) -> str:
    """Formats a date or time as in Python: `%Y%m` gives 202611."""
    check_format(format)
    when = _read(value)
    return (when.when if isinstance(when, Moment) else when).strftime(format)


def read_shift(by: object) -> tuple[int, dict[str, int]]:
    """Parses a duration such as `-1mo`. Returns its sign and its units. Raises TemplateError."""
    found = _SHIFT.fullmatch(by.strip()) if isinstance(by, str) else None
    if found is None:
        text = f"shift takes a number and a unit, such as -1mo or 2d, not {str(by)[:40]!r}"
        raise TemplateError(f"{text}; units are {_ALLOWED}")
    parts: dict[str, int] = {}
    for number, unit in _PART.findall(found[2]):
        parts[unit] = parts.get(unit, 0) + int(number)
    return (-1 if found[1] == "-" else 1), parts


def check_unit(unit: object) -> None:
    """Raises TemplateError unless `floor` supports the unit."""
    if unit not in _UNITS:
        raise TemplateError(f"floor takes a unit, {_ALLOWED}, not {str(unit)[:40]!r}")


def check_format(format: object) -> None:
    """Raises TemplateError for a format without any field of a date, such as `YYYYMM`."""
    if not isinstance(format, str) or "%" not in format:
        text = f"strftime takes a format with %, such as %Y%m%d, not {str(format)[:40]!r}"
        raise TemplateError(text)


def _change(value: object, change: Callable[[_Time], _Time]) -> Any:
    """Returns the changed date or time in the form that `value` has."""
    when = _read(value)
    try:
        if isinstance(when, Moment):
            changed = change(when.when)
            assert isinstance(changed, datetime.datetime)
            return Moment.of(changed)
        changed = change(when)
    except TemplateError:
        raise
    except (OverflowError, ValueError):
        raise TemplateError("the date is outside of the calendar") from None
    return changed.isoformat() if isinstance(value, str) else changed


def _read(value: object) -> Moment | _Time:
    if isinstance(value, Moment | datetime.date):
        return value
    if isinstance(value, str):
        text = value.strip()
        for kind in (datetime.date, datetime.datetime):
            try:
                return kind.fromisoformat(text)
            except ValueError:
                continue
    text = str(value)[:60]
    raise TemplateError(
        f"{text!r} is not a date or time: use tick.end, or a string such as 2026-11-21"
    )


def _shift(when: _Time, sign: int, parts: dict[str, int]) -> _Time:
    months = sign * (12 * parts.get("y", 0) + parts.get("mo", 0))
    days = sign * (7 * parts.get("w", 0) + parts.get("d", 0))
    minutes = sign * (60 * parts.get("h", 0) + parts.get("m", 0))
    if months:
        year, month = divmod(12 * when.year + when.month - 1 + months, 12)
        if not datetime.MINYEAR <= year <= datetime.MAXYEAR:
            raise OverflowError
        day = min(when.day, calendar.monthrange(year, month + 1)[1])
        when = when.replace(year=year, month=month + 1, day=day)
    if days:
        when += datetime.timedelta(days=days)
    if not isinstance(when, datetime.datetime):
        if minutes:
            raise TemplateError("a date has no hours: shift tick.end, or another time")
        return when
    if months or days:
        when = _existing(when.replace(fold=0))
    if minutes and when.tzinfo is not None:
        moved = when.astimezone(_UTC) + datetime.timedelta(minutes=minutes)
        return moved.astimezone(when.tzinfo)
    return when + datetime.timedelta(minutes=minutes)


def _floor(when: _Time, unit: str) -> _Time:
    if unit == "w":
        when -= datetime.timedelta(days=when.weekday())
    elif unit == "mo":
        when = when.replace(day=1)
    elif unit == "y":
        when = when.replace(month=1, day=1)
    if not isinstance(when, datetime.datetime):
        if unit in ("m", "h"):
            raise TemplateError("a date has no hours: use floor with d, w, mo or y")
        return when
    when = when.replace(second=0, microsecond=0)
    if unit == "m":
        return when
    if unit == "h":
        return when.replace(minute=0)
    return _existing(when.replace(hour=0, minute=0, fold=0))


def _existing(when: datetime.datetime) -> datetime.datetime:
    """Returns an existing local time. If a clock change skips the time, returns the time after the
    change."""
    return when if when.tzinfo is None else when.astimezone(_UTC).astimezone(when.tzinfo)
