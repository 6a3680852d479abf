"""Counts the planned ticks of a schedule by day and by outcome.

The outcomes are those by which a backfill selects its ticks. The effort grows with the number of
days and of recorded ticks, not with the number of planned ones.
"""

from __future__ import annotations

import bisect
import datetime
import itertools
import zoneinfo

from msgspec import Struct

from grampus.domain.schedules.schedule import is_time_zone, ticks_between, time_of_local
from grampus.domain.schedules.schedule_names import is_named, workflow_of
from grampus.domain.workflow import Schedule
from grampus.ledger.apply_versions import BACKFILL_VERSION
from grampus.ledger.backfills.selection import BAD, DONE, LIVE
from grampus.ledger.backfills.ticks import tick_results
from grampus.ledger.runs.queries.queries import RunQueries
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


def zone_of(schedule: Schedule) -> zoneinfo.ZoneInfo:
    """Returns the time zone of its days. A schedule with `after` may have none."""
    return zoneinfo.ZoneInfo(schedule.tz if is_time_zone(schedule.tz) else "UTC")


def read_calendar(
    queries: RunQueries, name: str, schedule: Schedule, dates: list[datetime.date], now: int
) -> list[CalendarDay]:
    """Returns these consecutive days of the schedule with the full name `name`."""
    if not dates or not queries.has_version(BACKFILL_VERSION):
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
    found = []
    for day, (begin, end) in zip(dates, itertools.pairwise(midnights), strict=True):
        own = ticks[bisect.bisect_left(ticks, begin) : bisect.bisect_left(ticks, end)]
        outcomes = [results[tick] for tick in own]
        planned = expected = _count(schedule, begin, min(end - 1, now))
        if since > begin:
            expected = _count(schedule, since, min(end - 1, now))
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
            )
        )
    return found


def _count(schedule: Schedule, first: int, last: int) -> int:
    return ticks_between(schedule, first, last, 1)[0] if first <= last else 0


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
