"""Checks schedules and computes their ticks. The current time is always an argument.

A cron line with a fixed hour and minute describes local times, and each of them gives one tick. A
local time that a clock change skips is due at the change; one that occurs twice is due the first
time. A line whose minute or hour begins with `*` follows the clock instead (`wall_clock`). An
interval is counted in real time from `start` or from the epoch. `start` and `end` are inclusive,
and a date without a time as `end` includes that day. No tick is planned on the days of `not_on`.
"""

from __future__ import annotations

import bisect
import collections
import datetime
import functools
import zoneinfo
from collections.abc import Generator, Iterator, Sequence
from typing import NamedTuple

import cronsim

from grampus.domain.scalars.duration import UNITS, format_duration
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.schedules.cron import WEEKDAYS, Cron, read_cron
from grampus.domain.schedules.cron_errors import explain_cron
from grampus.domain.schedules.wall_clock import clock_ticks_between, next_clock_tick
from grampus.domain.workflow import Schedule
from grampus.errors import Problem

CRON_FORMAT = "five fields: minute hour day month weekday, such as `0 6 * * 1-5`"
MIN_INTERVAL_MS = UNITS["s"]
MAX_INTERVAL_MS = 366 * UNITS["d"]
MAX_FREE_DAYS = 1_000
_EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_MS = datetime.timedelta(milliseconds=1)
_DAY = datetime.timedelta(days=1)
#: Ticks are planned from the year 1900 to the year 9000; these are in ms since the epoch.
FIRST_TICK = -2_208_988_800_000
LAST_TICK = 221_845_392_000_000


def check_schedule(schedule: Schedule) -> Iterator[Problem]:
    """Yields all problems of `schedule`. The names of their fields begin with `schedule`."""
    kinds = [name for name in ("cron", "every", "event") if getattr(schedule, name) is not None]
    kinds += ["after"] if schedule.after else []
    kinds += ["assets"] if schedule.assets and not is_planned(schedule) else []
    if len(kinds) != 1:
        text = "a schedule has either `cron`, `every`, `event` or `after`"
        yield Problem(text, field="schedule", found=" and ".join(kinds) or "none of them")
    if schedule.cron is not None:
        yield from _check_cron(schedule.cron)
    if schedule.every is not None and not MIN_INTERVAL_MS <= schedule.every <= MAX_INTERVAL_MS:
        found = format_duration(max(schedule.every, 0))
        yield Problem("out of range", field="schedule.every", found=found, allowed="1s to 366d")
    if not is_time_zone(schedule.tz) and not (schedule.after and not schedule.tz):
        hint = did_you_mean(schedule.tz, _time_zones())
        text = f"unknown time zone{hint}"
        allowed = "a name such as UTC or Europe/Paris"
        yield Problem(text, field="schedule.tz", found=repr(schedule.tz), allowed=allowed)
    start = yield from _check_time("start", schedule.start)
    end = yield from _check_time("end", schedule.end)
    if start and end and schedule.end and _end_of(schedule.end) <= start:
        yield Problem("the end is not after the start", field="schedule.end", found=schedule.end)
    yield from _check_free_days(schedule)


def _check_free_days(schedule: Schedule) -> Iterator[Problem]:
    if schedule.postpone and not (schedule.cron and schedule.not_on):
        yield Problem("is for a schedule with `cron` and `not_on`", field="schedule.postpone")
    if has_free_weekdays(schedule) and schedule.every is not None:
        yield Problem("weekdays are for a schedule with `cron`", field="schedule.not_on")
    if set(WEEKDAYS) <= set(schedule.not_on):
        yield Problem("leaves no day of the week", field="schedule.not_on")
    for text in (each for each in schedule.not_on if each not in WEEKDAYS):
        try:
            day = datetime.date.fromisoformat(text)
        except ValueError:
            day = datetime.date.min
        if day.isoformat() != text or not 1900 <= day.year < 9000:
            allowed = "a date such as 2026-12-25, or a weekday such as sat"
            yield Problem("not a date", field="schedule.not_on", found=repr(text), allowed=allowed)
    if len(schedule.not_on) > MAX_FREE_DAYS:
        found, allowed = f"{len(schedule.not_on)} dates", f"at most {MAX_FREE_DAYS}"
        yield Problem("too many dates", field="schedule.not_on", found=found, allowed=allowed)


def has_free_weekdays(schedule: Schedule) -> bool:
    return any(each in WEEKDAYS for each in schedule.not_on)


def is_time_zone(name: str) -> bool:
    """Returns True if `name` is a time zone of the IANA database."""
    try:
        zoneinfo.ZoneInfo(name)
    except (ValueError, OSError, zoneinfo.ZoneInfoNotFoundError):
        return False
    return bool(name)


def utc_offset(tz: str, ms: int) -> int:
    """Returns the difference between the local time of a time zone and UTC at `ms`, in ms."""
    local = _local_time(ms, zoneinfo.ZoneInfo(tz))
    return (local.replace(tzinfo=datetime.UTC) - _EPOCH) // _MS - ms


def _time_zones() -> Iterator[str]:
    """Yields the names of all time zones. It reads their files only when it is iterated."""
    yield from sorted(zoneinfo.available_timezones())


def _check_cron(text: str) -> Iterator[Problem]:
    try:
        if len(text.split()) != 5:
            raise cronsim.CronSimError("not five fields")
        next(cronsim.CronSim(text, datetime.datetime(2026, 1, 1)))
    except cronsim.CronSimError as error:
        reason = str(error) or "cannot be read"
        reason = explain_cron(text) or reason[0].lower() + reason[1:]
        yield Problem(reason, field="schedule.cron", found=repr(text), allowed=CRON_FORMAT)
    except StopIteration:
        yield Problem(
            "never matches a date", field="schedule.cron", found=repr(text), allowed=CRON_FORMAT
        )


def _check_time(name: str, text: str | None) -> Generator[Problem, None, datetime.datetime | None]:
    """Yields the problem of a local time, and returns the time if there is none."""
    if text is None:
        return None
    try:
        when = datetime.datetime.fromisoformat(text)
    except ValueError:
        when = None
    if when is None or when.tzinfo is not None:
        allowed = "a date or a date-time in the zone of `tz`, such as 2026-11-21T06:00"
        yield Problem(
            "not a local time", field=f"schedule.{name}", found=repr(text), allowed=allowed
        )
        return None
    return when


def is_planned(schedule: Schedule) -> bool:
    """Returns True if the schedule has planned ticks."""
    return schedule.cron is not None or schedule.every is not None


def end_of(schedule: Schedule) -> int:
    """Returns the latest time at which a schedule can have a tick, in ms."""
    return _bounds(schedule.tz, schedule.start, schedule.end).end


def next_tick(schedule: Schedule, after_ms: int) -> int | None:
    """Returns the first tick later than `after_ms`, in ms; None if there is none. The schedule must
    have been checked. One without `cron` and `every` has no ticks."""
    if not is_planned(schedule):
        return None
    tick = _next_of_any_day(schedule, after_ms)
    while tick is not None and (free := _free_times(schedule)):
        begin, end = free[bisect.bisect_right(free, (tick, LAST_TICK)) - 1]
        if not begin <= tick < end:
            break
        tick = _next_of_any_day(schedule, end - 1)
    return tick


def _next_of_any_day(schedule: Schedule, after_ms: int) -> int | None:
    """Does the same as `next_tick`, but ignores `not_on` for an interval."""
    bounds = _bounds(schedule.tz, schedule.start, schedule.end)
    after = max(after_ms, bounds.start - 1)
    if after >= bounds.end:
        return None
    if schedule.every is not None:
        tick: int | None = after + schedule.every - (after - bounds.base) % schedule.every
    else:
        tick = _next_cron(schedule, after)
    return tick if tick is not None and tick <= bounds.end else None


def ticks_between(
    schedule: Schedule, first: int, until: int, limit: int
) -> tuple[int, tuple[int, ...]]:
    """Returns the number of ticks from `first` to `until`, both inclusive, and the newest `limit`
    of them in ascending order.

    The effort grows with the number of days, not of ticks.
    """
    if not is_planned(schedule):
        return 0, ()
    count, newest = 0, tuple[int, ...]()
    # The newest part comes first, because the result contains the newest ticks.
    for begin, end in reversed(_without_free_days(schedule, first, until)):
        found, ticks = _between_of_any_day(schedule, begin, end, limit)
        count += found
        newest = (*ticks, *newest)[-limit:]
    return count, newest


def _without_free_days(schedule: Schedule, first: int, until: int) -> list[tuple[int, int]]:
    """Divides a time range into parts without the days in `not_on`. Both ends of a part are
    included."""
    parts = []
    for begin, end in _free_times(schedule):
        if first < begin <= until:
            parts.append((first, begin - 1))
        if begin <= until:
            first = max(first, end)
    return [*parts, (first, until)]


def _free_times(schedule: Schedule) -> tuple[tuple[int, int], ...]:
    """A cron line leaves out its free days itself."""
    return () if schedule.every is None else _free_days(schedule.not_on, schedule.tz)


def _cron_of(schedule: Schedule) -> Cron:
    assert schedule.cron is not None
    return read_cron(schedule.cron, schedule.not_on, schedule.postpone)


@functools.lru_cache(maxsize=1024)
def _free_days(days: tuple[str, ...], tz: str) -> tuple[tuple[int, int], ...]:
    """Returns the beginning and the end of each day, in ascending order."""
    zone, found = zoneinfo.ZoneInfo(tz), []
    for day in sorted(map(datetime.date.fromisoformat, days)):
        begin = datetime.datetime.combine(day, datetime.time())
        found.append((time_of_local(begin, zone), time_of_local(begin + _DAY, zone)))
    return tuple(found)


def _between_of_any_day(
    schedule: Schedule, first: int, until: int, limit: int
) -> tuple[int, tuple[int, ...]]:
    """Does the same as `ticks_between`, but ignores `not_on` for an interval."""
    bounds = _bounds(schedule.tz, schedule.start, schedule.end)
    first, until = max(first, bounds.start), min(until, bounds.end)
    if first > until:
        return 0, ()
    if schedule.every is not None:
        every, base = schedule.every, bounds.base
        low, high = -(-(first - base) // every), (until - base) // every
        ticks = range(base + max(low, high - limit + 1) * every, base + high * every + 1, every)
        return max(high - low + 1, 0), tuple(ticks)
    return _cron_between(schedule, first, until, limit)


class _Bounds(NamedTuple):
    start: int
    #: Inclusive.
    end: int
    #: Start of the intervals of `every`.
    base: int


@functools.lru_cache(maxsize=4096)
def _bounds(tz: str, first: str | None, last: str | None) -> _Bounds:
    """Returns the times of `start` and `end` of a schedule."""
    zone = zoneinfo.ZoneInfo(tz)
    start, base, end = FIRST_TICK, 0, LAST_TICK
    if first is not None:
        start = base = _time_of_bound(datetime.datetime.fromisoformat(first), zone)
    if last is not None:
        end = min(_time_of_bound(_end_of(last), zone), LAST_TICK)
    return _Bounds(max(start, FIRST_TICK), end, base)


def _time_of_bound(local: datetime.datetime, zone: zoneinfo.ZoneInfo) -> int:
    """Does the same as `time_of_local`, also if the time is outside of the calendar in UTC, such as
    the end of the year 9999 in New York."""
    try:
        return time_of_local(local, zone)
    except OverflowError:
        return (local.replace(tzinfo=zone) - _EPOCH) // _MS


def _end_of(text: str) -> datetime.datetime:
    """Returns the local time of the end that `text` describes. A date without a time means the end
    of that day."""
    when = datetime.datetime.fromisoformat(text)
    if len(text) <= len("2026-W47-6"):
        when += datetime.timedelta(days=1, milliseconds=-1)
    return when


def _next_cron(schedule: Schedule, after: int) -> int | None:
    zone, cron = zoneinfo.ZoneInfo(schedule.tz), _cron_of(schedule)
    if cron.follows_clock:
        return next_clock_tick(cron, zone, after)
    local = _local_time(after, zone)
    for day in cron.days(local.date()):
        for time in _remaining_times(cron, day, local):
            tick = time_of_local(datetime.datetime.combine(day, time), zone)
            if tick > after:
                return tick
    return None


def _remaining_times(
    cron: Cron, day: datetime.date, local: datetime.datetime
) -> Sequence[datetime.time]:
    """Returns the times of `day` that may still come when the local time is `local`.

    Ascending local times are also ascending in real time, so all times up to `local` have passed.
    The caller removes those that occur for the second time.
    """
    if day > local.date():
        return cron.times
    return cron.times[bisect.bisect_right(cron.times, local.time()) :]


def _cron_between(
    schedule: Schedule, first: int, until: int, limit: int
) -> tuple[int, tuple[int, ...]]:
    zone, cron = zoneinfo.ZoneInfo(schedule.tz), _cron_of(schedule)
    if cron.follows_clock:
        return clock_ticks_between(cron, zone, first, until, limit)
    local, last_day = _local_time(first - 1, zone), _local_time(until, zone)
    count, newest, known = 0, collections.deque[int](maxlen=limit), first - 1
    uneven: datetime.date | None = None
    for day in cron.days(local.date()):
        if day > last_day.date() + _DAY:
            break
        begin = time_of_local(datetime.datetime.combine(day, datetime.time()), zone)
        end = time_of_local(datetime.datetime.combine(day + _DAY, datetime.time()), zone)
        even = end - begin == UNITS["d"] and known < begin and end <= until
        if even and (uneven is None or day - uneven > _DAY):
            # On a day without a clock change, the ticks can be counted without computing each of
            # them.
            count += len(cron.times)
            newest.extend(_tick_of_day(begin, time) for time in cron.times[-limit:])
            known = end - 1
            continue
        if end - begin != UNITS["d"]:
            uneven = day
        for time in _remaining_times(cron, day, local):
            tick = time_of_local(datetime.datetime.combine(day, time), zone)
            if tick > until:
                break
            if tick > known:
                known = tick
                count += 1
                newest.append(tick)
    return count, tuple(newest)


def _tick_of_day(begin: int, time: datetime.time) -> int:
    return begin + (time.hour * 60 + time.minute) * UNITS["m"]


def _local_time(ms: int, zone: zoneinfo.ZoneInfo) -> datetime.datetime:
    """Returns the local time at `ms`, without its zone."""
    return (_EPOCH + datetime.timedelta(milliseconds=ms)).astimezone(zone).replace(tzinfo=None)


def time_of_local(local: datetime.datetime, zone: zoneinfo.ZoneInfo) -> int:
    """Returns when the local time is `local`, in ms: the first time if it occurs twice, and the
    clock change if it is skipped."""
    aware = local.replace(tzinfo=zone, fold=0)
    ms = (aware - _EPOCH) // _MS
    if _local_time(ms, zone) == local:
        return ms
    # The clock change skips this local time. It lies between the two results for both offsets.
    low, high = (local.replace(tzinfo=zone, fold=1) - _EPOCH) // _MS, ms
    before = (_EPOCH + low * _MS).astimezone(zone).utcoffset()
    while high - low > 1:
        middle = (low + high) // 2
        if (_EPOCH + middle * _MS).astimezone(zone).utcoffset() == before:
            low = middle
        else:
            high = middle
    return high
