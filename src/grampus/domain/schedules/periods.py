"""Computes the days or hours of a wait's `period`: `wait: {after: ods, period: last_week}`."""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, time, timedelta
from itertools import pairwise
from typing import NamedTuple
from zoneinfo import ZoneInfo

from grampus.domain.scalars.duration import UNITS
from grampus.domain.schedules.awaited_tick import ALL, PREVIOUS, move_tick
from grampus.domain.schedules.schedule import time_of_local
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import is_template, references, render, tick_scope

#: The most days or hours of one period.
MAX_SPANS = 1_000
#: Every time zone differs from UTC by a multiple of this.
QUARTER = 15 * UNITS["m"]
_ALIASES = {"today": "this_day", "yesterday": "last_day"}
_NAMED = re.compile(r"(this|last)(?:(?<=last)_([1-9][0-9]{0,5}))?_(hour|day|week|month)(?(2)s?)")
_MOST_SPANS_IN = {"hour": 1, "day": 1, "week": 7, "month": 31}
_FORMS = "today, yesterday, this_week, last_month, last_3_hours, or a date or its template"


class Span(NamedTuple):
    """A day or an hour in a time zone. Both ends are included, in wall ms."""

    first: int
    last: int
    tz: str

    @property
    def name(self) -> str:
        """As `--from` and `--to` take it."""
        local = _local(self.first, self.tz)
        is_hour = self.last - self.first < UNITS["h"]
        return f"{local:%Y-%m-%dT%H:%M}" if is_hour else local.date().isoformat()


def clock_reading(at: int, tz: str) -> int:
    """Returns the time at which a clock in UTC shows what one in `tz` shows at `at`."""
    return round(_local(at, tz).replace(tzinfo=UTC).timestamp() * 1000)


def time_of_reading(reading: int, tz: str) -> int:
    """The opposite of `clock_reading`."""
    return time_of_local(_local(reading, "UTC").replace(tzinfo=None), ZoneInfo(tz))


def spans_of(period: str, tick: int, tz: str, moved: str | None = None) -> list[Span]:
    """Returns the days or hours for which a run waits, in order. `moved` is the wait's `tick`.
    Raises TemplateError."""
    try:
        bounds = _bounds(period, reference_time(tick, tz, moved), tz)
    except TemplateError:
        raise
    except (OverflowError, ValueError):
        raise TemplateError(f"the period {period[:60]!r} is out of range") from None
    return [Span(first, end - 1, tz) for first, end in pairwise(bounds)]


def reference_time(tick: int, tz: str, moved: str | None) -> int:
    """Returns the time that a period is relative to. Raises TemplateError."""
    if moved is None or moved == ALL:
        return tick
    if moved == PREVIOUS:
        raise TemplateError(f"`{moved}` can't move a `period`: write a shift such as -1d")
    if not is_template(moved):
        return move_tick(tick, tz, moved)
    text = _render(moved, tick, tz)
    try:
        when = datetime.fromisoformat(text)
    except ValueError:
        raise TemplateError(f"{text[:40]!r} is not a date or a time") from None
    return round(when.timestamp() * 1000) if when.tzinfo else time_of_local(when, ZoneInfo(tz))


def _bounds(period: str, at: int, tz: str) -> list[int]:
    """Returns the beginning of each span, and the end of the last one."""
    if (named := _NAMED.fullmatch(_ALIASES.get(period, period))) is None:
        return _midnights(_read_day(period, at, tz), 1, tz)
    local, unit = _local(at, tz), named[3]
    back = 0 if named[1] == "this" else int(named[2] or 1)
    if back > (most := MAX_SPANS // _MOST_SPANS_IN[unit]):
        raise TemplateError(f"{period} is too long: the limit is {most:,} {unit}s")
    if unit == "hour":
        first = at - clock_reading(at, tz) % UNITS["h"] - back * UNITS["h"]
        return [first + number * UNITS["h"] for number in range(max(back, 1) + 1)]
    begin = _beginning(local.date(), unit, back)
    end = _beginning(local.date(), unit, 0) if back else local.date() + timedelta(days=1)
    return _midnights(begin, (end - begin).days, tz)


def _beginning(day: date, unit: str, back: int) -> date:
    if unit == "month":
        year, month = divmod(12 * day.year + day.month - 1 - back, 12)
        return date(year, month + 1, 1)
    return day - timedelta(days=7 * back + day.weekday() if unit == "week" else back)


def _midnights(first: date, days: int, tz: str) -> list[int]:
    midnight, zone = datetime.combine(first, time()), ZoneInfo(tz)
    return [time_of_local(midnight + timedelta(days=each), zone) for each in range(days + 1)]


def _read_day(period: str, at: int, tz: str) -> date:
    text = _render(period, at, tz) if is_template(period) else period
    try:
        return date.fromisoformat(text)
    except ValueError:
        if is_template(period):
            raise TemplateError(f"{text[:40]!r} is not a date: start from `tick.date`") from None
        raise TemplateError(f"{text[:40]!r} is not a period: write {_FORMS}") from None


def _render(template: str, tick: int, tz: str) -> str:
    used = references(template)
    if used.has_names or "tick.start" in used.newer:
        raise TemplateError("this template can only use `tick`, and not `tick.start`")
    return render(template, {"tick": tick_scope(tick, tz)}, quote=False).strip()


def _local(at: int, tz: str) -> datetime:
    return datetime.fromtimestamp(at / 1000, ZoneInfo(tz))
