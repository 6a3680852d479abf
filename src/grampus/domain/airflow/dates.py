"""Derives Airflow's logical date, data interval and run id from a run's tick and params.

The timetable is one of the params, so a task can also tell the dates of other DAGs' runs.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

import msgspec

from grampus.domain.airflow.assets import RUN_TYPES
from grampus.domain.airflow.facts import Timetable
from grampus.domain.scalars.duration import UNITS
from grampus.domain.schedules.schedule import check_schedule, next_tick, ticks_between, utc_offset
from grampus.domain.workflow import Schedule

#: As the param `logical_date`: the run has none, which Airflow 3 allows.
NO_DATE = "none"
#: The param with the `Timetable`. Users neither set it nor need to see it.
TIMETABLE = "timetable"
#: As in Airflow, a run id that begins with one of these and `__` gives a run that type.
RESERVED_TYPES = ("scheduled", "backfill")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MS = timedelta(milliseconds=1)
_DAY = UNITS["d"]
#: How far a caller's clock may be ahead when it sends the current time, in ms.
_CLOCK_TOLERANCE = UNITS["m"]


class Dates(NamedTuple):
    run_id: str
    run_type: str
    run_after: datetime
    logical_date: datetime | None
    data_interval_start: datetime | None
    data_interval_end: datetime | None


def to_datetime(ms: int) -> datetime:
    return _EPOCH + ms * _MS


def to_ms(when: datetime) -> int:
    # Pendulum's classes have their own arithmetic.
    return (read_date(when.isoformat()) - _EPOCH) // _MS


def is_future(date: datetime | None, now: int) -> bool:
    """Returns True if Airflow would hold back a run with this date. Clocks may differ a little."""
    return date is not None and date > to_datetime(now + _CLOCK_TOLERANCE)


def read_date(text: str) -> datetime:
    """Reads an ISO date or time, which is in UTC unless it has an offset. Raises ValueError."""
    when = datetime.fromisoformat(text)
    return when.astimezone(UTC) if when.tzinfo else when.replace(tzinfo=UTC)


def local_text(ms: int, tz: str) -> str:
    return to_datetime(ms).astimezone(ZoneInfo(tz)).replace(tzinfo=None).isoformat()


def schedule_of(timetable: Timetable) -> Schedule:
    start = local_text(timetable.phase, timetable.tz) if timetable.phase else None
    return Schedule(cron=timetable.cron, every=timetable.every, tz=timetable.tz, start=start)


def timetable_in(params: Mapping[str, Any]) -> Timetable:
    """Raises ValueError, because whoever starts a run can pass any timetable."""
    try:
        return _checked(msgspec.convert(params.get(TIMETABLE) or {}, Timetable))
    except (msgspec.ValidationError, LookupError) as error:
        raise ValueError(f"the timetable isn't valid: {error}") from None


@lru_cache(maxsize=1024)
def _checked(timetable: Timetable) -> Timetable:
    if timetable.interval != 0 and (problem := next(check_schedule(schedule_of(timetable)), None)):
        raise ValueError(f"the timetable isn't valid: {problem}")
    return timetable


def type_in(run_id: str) -> str:
    kind, separator, _ = run_id.partition("__")
    return kind if separator else ""


def dates_of(tick: int, params: Mapping[str, Any], is_planned: bool, airflow: int) -> Dates:
    """Raises ValueError if the param `logical_date` or `timetable` isn't valid."""
    timetable = timetable_in(params)
    given, run_after = params.get("logical_date"), to_datetime(tick)
    kind = "scheduled" if is_planned and not given else "manual"
    named_type = type_in(params.get("run_id") or "")
    if named_type in RESERVED_TYPES and (is_planned or airflow == 2):
        kind = named_type
    if timetable.of_events and named_type in RUN_TYPES.values():
        kind = named_type
        if given and given != NO_DATE:
            first, last = map(to_datetime, timetable.of_events)
            return Dates(params["run_id"], kind, run_after, read_date(given), first, last)
    if given == NO_DATE:
        run_id = params.get("run_id") or f"{kind}__{run_after.isoformat()}"
        return Dates(run_id, kind, run_after, None, None, None)
    logical = read_date(given) if given else run_after
    start, end = interval_at(timetable, to_ms(logical))
    is_shortened = timetable.shortened == (start, end)
    if not given and start != end and (is_shortened or _latest_tick(timetable, tick) == tick):
        logical = to_datetime(start)
    named = logical if airflow == 2 else run_after
    run_id = params.get("run_id") or f"{kind}__{named.isoformat()}"
    if start == end:
        return Dates(run_id, kind, run_after, logical, logical, logical)
    return Dates(run_id, kind, run_after, logical, to_datetime(start), to_datetime(end))


def as_triggered(dates: Dates, params: Mapping[str, Any], at: int) -> Dates:
    """In Airflow 3, the data interval of a run that a task triggers follows from the time at which
    it does so, whatever the logical date is."""
    dates = dates._replace(run_type="operator_triggered", run_after=to_datetime(at))
    if dates.logical_date is None:
        return dates
    start, end = map(to_datetime, interval_at(timetable_in(params), at))
    return dates._replace(data_interval_start=start, data_interval_end=end)


def interval_at(timetable: Timetable, at: int) -> tuple[int, int]:
    """Returns the latest data interval that is complete at a given time."""
    if timetable.shortened and timetable.shortened[1] == at:
        return timetable.shortened
    length = timetable.every if timetable.interval is None else timetable.interval
    if length is not None:
        return at - length, at
    end = _latest_tick(timetable, at)
    return _latest_tick(timetable, end - 1), end


def tick_for(timetable: Timetable, logical: int) -> int:
    """Returns the tick that a run with this logical date will have."""
    if timetable.interval == 0:
        return logical
    tick = next_tick(schedule_of(timetable), logical + (timetable.interval or 1) - 1)
    return tick if tick is not None and interval_at(timetable, tick)[0] == logical else logical


def _latest_tick(timetable: Timetable, at: int) -> int:
    for days in (1, 32, 367, 30 * 366):
        if ticks := ticks_between(schedule_of(timetable), at - days * _DAY, at, 1)[1]:
            return ticks[0]
    raise ValueError(f"the schedule has no tick before {to_datetime(at)}")


def first_other_tick(
    timetable: Timetable, theirs: Callable[[int], int], now: int, *, by_clock: bool = False
) -> str:
    """Describes the first tick within 400 days on which Airflow and Grampus disagree, or returns
    "". `theirs` returns Airflow's next tick. The times of day repeat, so after the first day one
    tick a day is compared, except when the clocks change. With `by_clock`, it doesn't matter in
    which of two repeated hours a run starts."""
    schedule, tz, at = schedule_of(timetable), timetable.tz, now
    while at < now + 400 * _DAY:
        ours, other = next_tick(schedule, at), theirs(at)
        if by_clock and ours is not None and ours != other:
            is_repeated = local_text(ours, tz) == local_text(other, tz)
            if is_repeated and next_tick(schedule, ours) == theirs(other):
                at = max(ours, other)
                continue
        if ours != other:
            shown = "never" if ours is None else f"at {_with_offset(ours, tz)}"
            return f"Airflow starts a run at {_with_offset(other, tz)}, but Grampus {shown}"
        clocks_change = utc_offset(tz, other - 2 * UNITS["h"]) != utc_offset(tz, other + _DAY)
        at = other if other < now + _DAY or clocks_change else other + 22 * UNITS["h"]
    return ""


def _with_offset(ms: int, tz: str) -> str:
    return to_datetime(ms).astimezone(ZoneInfo(tz)).isoformat(timespec="minutes")
