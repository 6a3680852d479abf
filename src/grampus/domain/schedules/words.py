"""Describes a schedule in plain English."""

from __future__ import annotations

import datetime
import functools
from collections.abc import Sequence

import cronsim
from msgspec.structs import replace

from grampus.domain.scalars.duration import UNITS, format_duration
from grampus.domain.schedules.cron import WEEKDAYS
from grampus.domain.workflow import AssetCondition, Schedule

_UNITS = {"d": "day", "h": "hour", "m": "minute", "s": "second"}


def describe_schedule(schedule: Schedule) -> str:
    """Returns a phrase such as `at 02:30 every day (Europe/Berlin)` or `every 15 minutes`."""
    if schedule.assets is not None:
        text = f"on events of {describe_assets(schedule.assets)}"
        if schedule.cron or schedule.every:
            text += f", and {describe_schedule(replace(schedule, assets=None))}"
        return text
    if schedule.event is not None:
        return f"on {schedule.event} events"
    if schedule.after:
        per = f", once per {schedule.per}" if schedule.per else ""
        return f"after {', '.join(schedule.after)}{per}"
    if schedule.every is not None:
        text = _describe_interval(schedule.every)
    else:
        text = f"{describe_cron(schedule.cron or '')} ({schedule.tz})"
    if schedule.start:
        text += f", from {schedule.start.replace('T', ' ')}"
    if schedule.end:
        text += f", until {schedule.end.replace('T', ' ')}"
    return text + describe_free_days(schedule.not_on, postpones=schedule.postpone)


def describe_free_days(not_on: Sequence[str], *, postpones: bool) -> str:
    """Returns the end of a phrase, such as `, except on Sat, Sun`, or ""."""
    days = [each.title() for each in not_on if each in WEEKDAYS]
    dates = [each for each in not_on if each not in WEEKDAYS]
    days += dates if len(dates) < 2 else [f"{len(dates)} dates"]
    return f", {'postponed' if postpones else 'except'} on {', '.join(days)}" if days else ""


def describe_assets(condition: AssetCondition) -> str:
    """Returns a phrase such as `orders and (eu or us)`."""
    if condition.asset is not None:
        return condition.asset.name or condition.asset.uri
    parts = (f"({describe_assets(x)})" if x.of else describe_assets(x) for x in condition.of)
    return (" or " if condition.is_any else " and ").join(parts)


@functools.lru_cache(maxsize=1024)
def describe_cron(line: str) -> str:
    """Returns a phrase such as `at 06:00 on Monday`, or the line itself if it is not valid."""
    try:
        text: str = cronsim.CronSim(line, datetime.datetime(2026, 1, 1)).explain()
    except cronsim.CronSimError:
        return line
    return text[:1].lower() + text[1:]


def _describe_interval(ms: int) -> str:
    for unit, word in _UNITS.items():
        count, rest = divmod(ms, UNITS[unit])
        if not rest:
            return f"every {word}" if count == 1 else f"every {count} {word}s"
    return f"every {format_duration(ms)}"
