"""Names ticks in messages."""

from __future__ import annotations

import datetime
import zoneinfo

from grampus.domain.schedules.schedule import is_time_zone


def describe_tick(name: str, tick: int, tz: str) -> str:
    """Returns a text such as `load of 2026-12-02 02:00`."""
    zone = zoneinfo.ZoneInfo(tz if is_time_zone(tz) else "UTC")
    local = datetime.datetime.fromtimestamp(tick / 1000, zone)
    return f"{name} of {f'{local:%Y-%m-%d %H:%M:%S}'.removesuffix(':00')}"


def describe_cause(used: str, tick: int, tz: str, *, ran_again: bool) -> str:
    """Says why a tick is outdated. `used` is "" if the reader may not see that workflow."""
    what = describe_tick(used, tick, tz) if used else "another workflow"
    return f"used {what}, which {'ran again' if ran_again else 'is outdated'}"
