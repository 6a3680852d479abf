"""Says in the plan of a backfill that its days have run for other ticks, before a schedule moved.

Links name ticks, so a run for the new time of day doesn't outdate what has used the old one.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date, datetime
from functools import partial
from itertools import groupby
from zoneinfo import ZoneInfo

from grampus.domain.access.visible import Visible
from grampus.domain.schedules.earlier_dates import EarlierDates
from grampus.domain.schedules.following import period_of
from grampus.domain.schedules.needs import ticks_of
from grampus.domain.schedules.schedule_names import name_range, workflow_of
from grampus.domain.schedules.window import common_zone, tick_sources
from grampus.domain.workflow import Schedule, Workflow
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.system.allowance import spend

_USED = """
SELECT DISTINCT first, schedule FROM tick_link
WHERE (used = ?1 OR used > ?2 AND used < ?3) AND last = first AND first BETWEEN ?4 AND ?5
"""
#: The microseconds that it takes to look at one tick.
_TICK_COST = 10


def describe_former_ticks(
    queries: RunQueries, workflow: Workflow, ticks: Sequence[int], tz: str, visible: Visible
) -> list[str]:
    """Returns a note if the days of `ticks` have used ticks that the workflow no longer plans."""
    sources = tick_sources(workflow, "", partial(newest_version, queries))
    tz = tz or common_zone(sources)  # A follower can inherit it.
    days = Schedule(per="day", tz=tz)
    ends = period_of(days, ticks[0]).begin, period_of(days, ticks[-1]).end
    rows = queries.database.query(_USED, (*name_range(workflow.name), *ends))
    used = {tick for tick, user in rows if visible.has(workflow_of(user))}
    former = [tick for tick in used if not ticks_of(sources, tick, tick, 1)]
    if not former:
        return []
    oldest = datetime.fromtimestamp(min(former) / 1000, ZoneInfo(tz)).isoformat()
    count = "1 tick" if len(former) == 1 else f"{len(former):,} ticks"
    return [
        f"Other runs have used {count} on these days that the schedule no longer has. This backfill"
        " won't mark them as outdated. To repair such a tick, name its time:"
        f" grampus run start {workflow.name} --tick {oldest}"
    ]


def describe_repeated_days(
    queries: RunQueries, workflow: Workflow, ticks: Sequence[int], tz: str
) -> list[str]:
    """Names the first stretch of days that have only succeeded for another time of day."""
    name, sources = workflow.name, tick_sources(workflow, "", partial(newest_version, queries))
    days = Schedule(per="day", tz=tz or common_zone(sources))
    ends = period_of(days, ticks[0]).begin, period_of(days, ticks[-1]).end
    sql = "SELECT tick FROM data WHERE name = ? AND tick BETWEEN ? AND ? ORDER BY tick"
    done = [tick for (tick,) in queries.database.query(sql, (name, *ends))]
    if set(done) <= set(ticks):
        return []
    spend(_TICK_COST * (len(done) + len(ticks)))

    def day_of(tick: int) -> date:
        return datetime.fromtimestamp(tick / 1000, ZoneInfo(days.tz)).date()

    moved = {
        day
        for day, own in groupby(done, day_of)
        if not any(ticks_of(sources, tick, tick, 1) for tick in own)
    }
    for is_moved, group in groupby(map(day_of, ticks), moved.__contains__):
        if is_moved:
            stretch = [day.isoformat() for day in group]
            command = EarlierDates(name, stretch[0], stretch[-1]).command
            return [
                "This repeats days that are done for a time that the schedule doesn't have. To skip"
                f" them, run `{command}`, and look at the plan again."
            ]
    return []
