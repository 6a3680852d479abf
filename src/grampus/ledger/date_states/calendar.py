"""Counts the ticks of a schedule by day and by state.

The effort grows with the number of days and of recorded ticks, not with the number of planned ones.
"""

from __future__ import annotations

import bisect
import datetime
import itertools
import zoneinfo
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial

from msgspec import Struct

from grampus.domain.schedules.needs import planned_schedules
from grampus.domain.schedules.schedule import is_time_zone, ticks_between, time_of_local
from grampus.domain.schedules.schedule_names import is_named, workflow_of
from grampus.domain.schedules.window import tick_sources
from grampus.domain.workflow import Schedule
from grampus.ledger.backfills.selection import BAD, DONE, LIVE
from grampus.ledger.backfills.ticks import tick_results
from grampus.ledger.date_states.states import State
from grampus.ledger.date_states.summary import ShownDate
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.succeeded_ticks.apply import last_deletion

_RUN = """
SELECT r.id FROM run_tick t JOIN run r ON r.id = t.run
WHERE t.workflow = ? AND t.tick = ? AND t.schedule = ? AND r.version > ?
ORDER BY (r.state = 'SUCCEEDED') = ? DESC, r.seq DESC LIMIT 1
"""
_STATES: dict[int, State] = {DONE: "done", LIVE: "running", BAD: "failed"}
_URGENCY = {"failed": 0, "running": 1, "waiting": 2, "outdated": 3, "done": 4, "missing": 5}


class CalendarDay(Struct, frozen=True, kw_only=True):
    date: datetime.date
    #: Ticks of the current schedule on this day, up to now.
    planned: int
    succeeded: int
    failed: int
    running: int
    waiting: int
    missing: int
    #: The run that needs attention most: a failed one, else an active one, else the last one.
    run: str | None
    outdated: int = 0
    #: Why the first outdated tick, or else the first waiting one, is not done.
    cause: str = ""


def zone_of(schedule: Schedule) -> zoneinfo.ZoneInfo:
    """Returns the time zone of its days. A schedule with `after` may have none."""
    return zoneinfo.ZoneInfo(schedule.tz if is_time_zone(schedule.tz) else "UTC")


def read_calendar(
    queries: RunQueries,
    name: str,
    schedule: Schedule,
    dates: list[datetime.date],
    now: int,
    unfinished: Mapping[int, ShownDate],
) -> list[CalendarDay]:
    """Returns these consecutive days of the schedule with the full name `name`."""
    if not dates:
        return []
    db, zone, workflow = queries.database, zone_of(schedule), workflow_of(name)
    midnights = [
        time_of_local(datetime.datetime.combine(day, datetime.time()), zone)
        for day in (*dates, dates[-1] + datetime.timedelta(days=1))
    ]
    deleted, _ = last_deletion(db, workflow)
    results = tick_results(db, name, midnights[0], midnights[-1] - 1)
    # A tick that isn't a date of its own, such as a poller's, shows the outcome of its runs.
    states = {tick: _STATES[result] for tick, result in results.items()}
    states |= {tick: date.state for tick, date in unfinished.items()}
    ticks = sorted(states)
    named = name if is_named(name) else ""
    # A follower has the ticks of what it follows.
    planners = [schedule]
    if schedule.after and (definition := newest_version(queries, workflow)):
        sources = tick_sources(definition, name, partial(newest_version, queries))
        planners = planned_schedules(sources)
    found = []
    for day, (begin, end) in zip(dates, itertools.pairwise(midnights), strict=True):
        own = ticks[bisect.bisect_left(ticks, begin) : bisect.bisect_left(ticks, end)]
        counts = Counter(states[tick] for tick in own)
        run = None
        if (
            worst := min(reversed(own), key=lambda x: _URGENCY[states[x]], default=None)
        ) is not None:
            has_succeeded = states[worst] in ("done", "outdated")
            run = db.value(_RUN, (workflow, worst, named, deleted, has_succeeded))
        explained = [x for state in ("outdated", "waiting") for x in own if states[x] == state]
        found.append(
            CalendarDay(
                date=day,
                planned=_count(planners, begin, min(end - 1, now)),
                succeeded=counts["done"] + counts["outdated"],
                failed=counts["failed"],
                running=counts["running"],
                waiting=counts["waiting"],
                missing=counts["missing"],
                run=run,
                outdated=counts["outdated"],
                cause=unfinished[explained[0]].why if explained else "",
            )
        )
    return found


def _count(schedules: Sequence[Schedule], first: int, last: int) -> int:
    counts = (ticks_between(each, first, last, 1)[0] for each in schedules if first <= last)
    return max(counts, default=0)
