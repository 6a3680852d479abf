"""Names ticks in messages."""

from __future__ import annotations

import datetime
import zoneinfo
from collections.abc import Sequence

from grampus.domain.reason_codes import ReasonCode
from grampus.domain.schedules.outdated import OVERRULED, PARTITIONS, UNDONE
from grampus.domain.schedules.planned_ticks import previous_tick
from grampus.domain.schedules.schedule import is_time_zone, next_tick
from grampus.domain.workflow import Schedule


def describe_tick(name: str, tick: int, tz: str) -> str:
    """Returns a text such as `load of 2026-12-02 02:00`."""
    zone = zoneinfo.ZoneInfo(tz if is_time_zone(tz) else "UTC")
    local = datetime.datetime.fromtimestamp(tick / 1000, zone)
    return f"{name} of {f'{local:%Y-%m-%d %H:%M:%S}'.removesuffix(':00')}"


def describe_repeat(name: str, earlier: int, tz: str) -> str:
    """Says why a schedule that was moved skips a tick."""
    return ReasonCode.SAME_DATE.text(describe_tick(name, earlier, tz))


def describe_cause(used: str, tick: int, tz: str, *, ran_again: bool) -> str:
    """Says why a tick is outdated. `used` is "" if the reader may not see that workflow."""
    if used.startswith(UNDONE):
        return f"what it wrote to dataset {used.removeprefix(UNDONE)} was undone"
    if used.startswith(PARTITIONS):
        return f"read {used.removeprefix(PARTITIONS).removesuffix('/*')}, which has changed"
    if used.startswith(OVERRULED):
        other = describe_tick("the run", tick, tz)
        return f"its {used.removeprefix(OVERRULED)} may lack what {other} has written since"
    what = describe_tick(used, tick, tz) if used else "another workflow"
    return f"used {what}, which {'ran again' if ran_again else 'is outdated'}"


def tick_argument(schedules: Sequence[Schedule], tick: int, tz: str) -> str:
    """Names a tick as `--from` and `--to` take it: by its date, if it is the only one that day."""
    zone = zoneinfo.ZoneInfo(tz)
    local = datetime.datetime.fromtimestamp(tick / 1000, zone)
    beside = (find(each, tick) for each in schedules for find in (previous_tick, next_tick))
    days = {datetime.datetime.fromtimestamp(one / 1000, zone).date() for one in beside if one}
    if local.date() not in days:
        return local.date().isoformat()
    shown = local if local.fold else local.replace(tzinfo=None)
    return shown.isoformat(timespec="seconds" if local.second else "minutes")
