"""Reads what runs, backfills and puts have done to a dataset, so that users can undo them."""

from __future__ import annotations

from functools import cache, partial
from typing import NamedTuple

from grampus.domain.access.visible import Visible
from grampus.domain.datasets.expiry import KEPT_CHANGES
from grampus.domain.schedules.outdated import UNDONE
from grampus.domain.schedules.schedule_names import time_zone_of, workflow_of
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.storage.sqlite import Database

_LAST = f"ORDER BY 2 DESC LIMIT {KEPT_CHANGES}"
_BY_KIND = "FROM dataset_write INDEXED BY dataset_write_by_kind WHERE name = ?1"
_OF_RUN = """
FROM dataset_write INDEXED BY dataset_write_by_top WHERE (name, top, round) = (?1, r.top, r.round)
"""
_OF_BACKFILLS = """
FROM dataset_write INDEXED BY dataset_write_by_backfill WHERE name = ?1 AND backfill != ''
"""
_LAST_RUNS = f"""
SELECT (SELECT min(version) {_OF_RUN}) - 1, (SELECT max(version) {_OF_RUN}) FROM (
    SELECT DISTINCT top, round {_BY_KIND} AND (top = '') = 0
    ORDER BY version DESC LIMIT {KEPT_CHANGES}
) r
"""
_LAST_BACKFILLS = f"""
WITH RECURSIVE found (id) AS (
    SELECT '' UNION ALL SELECT (SELECT min(backfill) {_OF_BACKFILLS} AND backfill > id)
    FROM found WHERE id IS NOT NULL
) SELECT (SELECT min(version) {_OF_BACKFILLS} AND backfill = id) - 1,
    (SELECT max(version) {_OF_BACKFILLS} AND backfill = id) FROM found WHERE id != '' {_LAST}
"""
_LAST_PUTS = f"SELECT version - 1, version {_BY_KIND} AND (top = '') = 1 {_LAST}"
_ORIGIN = """
SELECT w.workflow, w.tick, w.is_undone, coalesce((
    SELECT parent FROM dataset_write WHERE name = w.name AND top = w.top AND round = w.round
    AND w.top != '' ORDER BY version LIMIT 1
), w.version - 1) FROM dataset_write w WHERE w.name = ? AND w.version = ?
"""
#: After an older date's version, its task brings back the table, which has another date.
_BROUGHT_BACK = """
SELECT w.workflow, w.tick FROM dataset_version v
CROSS JOIN dataset_write w ON w.name = v.name AND w.version = v.restored
WHERE v.name = ? AND v.trial = '' AND v.version = ? AND v.task != ''
"""


class Origin(NamedTuple):
    #: The tick of the run that wrote a version, or None.
    tick: int | None = None
    #: The version before that run or put, or 0.
    before: int = 0
    is_undone: bool = False
    tz: str = "UTC"


class UndoneDate(NamedTuple):
    schedule: str
    tick: int
    tz: str


def read_undo_points(db: Database, name: str) -> set[int]:
    """Returns the versions around the last runs, and those before the last backfills and puts."""
    queries = (_LAST_RUNS, _LAST_BACKFILLS, _LAST_PUTS)
    runs, backfills, puts = (db.query(sql, (name,)) for sql in queries)
    return {before for before, _ in (*runs, *backfills, *puts)} | {after for _, after in runs}


def read_origin(queries: RunQueries, name: str, version: int, visible: Visible) -> Origin:
    db = queries.database
    if (row := db.one(_ORIGIN, (name, version))) is None:
        return Origin()
    workflow, tick, is_undone, before = row
    if original := db.one(_BROUGHT_BACK, (name, version)):
        workflow, tick = original
    if not (tick and visible.has(workflow)):
        return Origin(None, before, bool(is_undone))
    definition = newest_version(queries, workflow)
    tz = "UTC" if definition is None else time_zone_of(definition, workflow)
    return Origin(tick, before, bool(is_undone), tz)


def read_undone_dates(queries: RunQueries, name: str, visible: Visible) -> list[UndoneDate]:
    """Returns the dates whose writes aren't part of the latest version, the oldest first."""
    rows = queries.database.query(
        "SELECT DISTINCT schedule, tick FROM tick_link WHERE used = ? AND last = first"
        " AND stale > 0 ORDER BY tick, schedule",
        (UNDONE + name,),
    )
    newest = cache(partial(newest_version, queries))
    return [
        UndoneDate(schedule, tick, time_zone_of(workflow, schedule))
        for schedule, tick in rows
        if (workflow := newest(workflow_of(schedule))) and visible.has(workflow.name)
    ]
