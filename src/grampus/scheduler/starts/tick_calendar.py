"""Computes the ticks of a schedule from its cron line and time zone, and the params of each run.

It also computes the times of deadlines, which are given by cron lines too.
"""

from __future__ import annotations

import functools
import logging
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from grampus.domain.airflow.continuity import Ticks
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.schedules.planned_ticks import previous_tick
from grampus.domain.schedules.schedule import is_time_zone, next_tick, ticks_between, utc_offset
from grampus.domain.schedules.schedule_params import start_params
from grampus.domain.schedules.tick_use import Grain, TickUse
from grampus.domain.schedules.window import Window
from grampus.domain.workflow import Param, Schedule
from grampus.errors import InvalidInput
from grampus.ledger.runs.views import ScheduleView

log = logging.getLogger("grampus.master")


@functools.lru_cache(maxsize=1024)
def has_time_zone(tz: str) -> bool:
    """Returns False if this machine does not know a time zone, and logs it once. This happens if
    the server that accepted the workflow has a newer list of time zones. Its schedules and
    deadlines then wait for another leader."""
    if is_time_zone(tz):
        return True
    log.error(
        "this machine does not know the time zone %s: schedules and deadlines in it wait. Update"
        " the system's tzdata or the Python package tzdata, then restart this server",
        tz,
    )
    return False


class TickCalendar:
    """Implements `core.starts.schedules.Calendar` and `core.deadlines.Calendar`."""

    def after(self, schedule: Schedule, ms: int) -> int | None:
        return next_tick(schedule, ms)

    def first_of_dag(self, view: ScheduleView, since: int) -> int | None:
        assert view.dag is not None
        ticks = Ticks.of(view.schedule, view.params, view.dag.airflow)
        return ticks.first_after(since, view.dag.last)

    def between(
        self, schedule: Schedule, first: int, until: int, limit: int
    ) -> tuple[int, tuple[int, ...]]:
        return ticks_between(schedule, first, until, limit)

    def dates(self, view: ScheduleView, first: int, until: int, limit: int) -> Sequence[int]:
        assert view.dates is not None
        grain, *others = view.dates
        return TickUse(Grain(grain), *others).newest_dates(view.schedule, first, until, limit)

    def offset(self, tz: str, ms: int) -> int:
        return utc_offset(tz, ms)

    def params(self, view: ScheduleView, tick: int) -> tuple[bytes | None, str]:
        given = {}
        if view.dag is not None:
            ticks = Ticks.of(view.schedule, view.params, view.dag.airflow)
            given = ticks.params_for(tick, view.dag.last)
        return resolve_tick(view.params, view.schedule, given, tick)


def resolve_tick(
    params: Sequence[Param], schedule: Schedule, given: Mapping[str, Any], tick: int
) -> tuple[bytes | None, str]:
    """Returns the params of the run for a tick as JSON, or None and the reason why they cannot be
    resolved. `given` has the values of some of them, and overrides those of the schedule."""
    if not params and not given:
        return b"{}", ""
    window = Window(tick, schedule.tz, previous_tick(schedule, tick))
    return resolve_window(params, schedule, window, given)


def resolve_window(
    params: Sequence[Param],
    schedule: Schedule,
    window: Window,
    given: Mapping[str, Any] | None = None,
) -> tuple[bytes | None, str]:
    """Does the same as `resolve_tick`, for a run with this window."""
    try:
        values = start_params(schedule, params, {"tick": window.scope()}, given)
    except (InvalidInput, ValueError) as error:
        return None, storable_reason(str(error))
    return msgspec.json.encode(values), ""
