"""Counts the planned ticks of a schedule by day and by outcome.

The outcomes are those by which a backfill selects its ticks. The effort grows with the number of
days and of recorded ticks, not with the number of planned ones.
"""

from __future__ import annotations

import bisect
import datetime
import itertools
import zoneinfo
from collections.abc import Mapping, Sequence
from functools import partial

from msgspec import Struct

from grampus.domain.schedules.needs import planned_schedules
from grampus.domain.schedules.planned_ticks import previous_tick
from grampus.domain.schedules.schedule import is_time_zone, ticks_between, time_of_local
from grampus.domain.schedules.schedule_names import is_named, workflow_of
from grampus.domain.schedules.window import tick_sources
from grampus.domain.workflow import Schedule
from grampus.ledger.backfills.selection import BAD, DONE, LIVE
from grampus.ledger.backfills.ticks import tick_results
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.succeeded_ticks.apply import MAX_TICKS, last_deletion, name_in_data
from grampus.storage.sqlite import Database

_RUN = """
SELECT r.id FROM run_tick t JOIN run r ON r.id = t.run
WHERE t.workflow = ? AND t.tick = ? AND t.schedule = ? AND r.version > ?
ORDER BY (r.state = 'SUCCEEDED') = ? DESC, r.seq DESC LIMIT 1
"""


class CalendarDay(Struct, frozen=True, kw_only=True):
    date: datetime.date
    #: Ticks of the current schedule on this day, up to now.
    planned: int
    succeeded: int
    failed: int
    running: int
    missing: int
    #: The run that needs attention most: a failed one, else an active one, else the last one.
    run: str | None
    outdated: int = 0
    #: Why the first of those is outdated.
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
    causes: Mapping[int, str] | None = None,
) -> list[CalendarDay]:
    """Returns these consecutive days of the schedule with the full name `name`. `causes` has its
    outdated ticks."""
    if not dates:
        return []
    db, zone, workflow = queries.database, zone_of(schedule), workflow_of(name)
    midnights = [
        time_of_local(datetime.datetime.combine(day, datetime.time()), zone)
        for day in (*dates, dates[-1] + datetime.timedelta(days=1))
    ]
    deleted, _ = last_deletion(db, workflow)
    remembered = _remembered_since(db, name)
    results = tick_results(db, name, max(midnights[0], remembered), midnights[-1] - 1)
    ticks = sorted(results)
    since = max(remembered, min([_expected_since(db, name, schedule, deleted), *ticks[:1]]))
    named = name if is_named(name) else ""
    # A follower has the ticks of what it follows.
    planners = [schedule]
    if schedule.after and (definition := newest_version(queries, workflow)):
        sources = tick_sources(definition, name, partial(newest_version, queries))
        planners = planned_schedules(sources)
    # Its latest tick isn't missing while it is still waiting for the workflows that it follows.
    due = now
    if schedule.after:
        due = max((previous_tick(each, now + 1) or 0 for each in planners), default=now) - 1
    outdated = sorted((causes or {}).items())
    found = []
    for day, (begin, end) in zip(dates, itertools.pairwise(midnights), strict=True):
        own = ticks[bisect.bisect_left(ticks, begin) : bisect.bisect_left(ticks, end)]
        outcomes = [results[tick] for tick in own]
        planned = expected = _count(planners, begin, min(end - 1, now))
        if since > begin or due < now:
            expected = _count(planners, max(since, begin), min(end - 1, due))
        stale = outdated[
            bisect.bisect_left(outdated, (begin,)) : bisect.bisect_left(outdated, (end,))
        ]
        worst = min(reversed(own), key=results.__getitem__, default=None)
        row = None
        if worst is not None:
            row = db.one(_RUN, (workflow, worst, named, deleted, results[worst] == DONE))
        found.append(
            CalendarDay(
                date=day,
                planned=planned,
                succeeded=outcomes.count(DONE),
                failed=outcomes.count(BAD),
                running=outcomes.count(LIVE),
                # By count, so that a day stays complete when the schedule moves to another hour.
                missing=max(0, expected - len(own)),
                run=None if row is None else row[0],
                outdated=len(stale),
                cause=stale[0][1] if stale else "",
            )
        )
    return found


def _count(schedules: Sequence[Schedule], first: int, last: int) -> int:
    counts = (ticks_between(each, first, last, 1)[0] for each in schedules if first <= last)
    return max(counts, default=0)


def _expected_since(db: Database, name: str, schedule: Schedule, deleted: int) -> int:
    """Returns from when on a tick without a run is missing, in wall ms: from the schedule's
    `start`, or else from the first publication or the first success, whichever is earlier."""
    if schedule.start:
        return 0
    published = db.value(
        "SELECT applied_at FROM workflow_version WHERE name = ? AND version > ? AND trial = 0"
        " ORDER BY version LIMIT 1",
        (workflow_of(name), deleted),
    )
    return min((each for each in (published, _first_success(db, name)) if each), default=0)


def _remembered_since(db: Database, name: str) -> int:
    """Returns the time before which the ledger has forgotten the successes, or 0."""
    row = db.one("SELECT ticks FROM data_name WHERE name = ?", (name_in_data(name),))
    return _first_success(db, name) if row is not None and row[0] >= MAX_TICKS else 0


def _first_success(db: Database, name: str) -> int:
    return db.value("SELECT min(tick) FROM data WHERE name = ?", (name_in_data(name),)) or 0
