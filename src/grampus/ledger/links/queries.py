"""Reads links and outdated ticks, for `RunReaders.query`.

The effort grows with the number of outdated workflows, so usually it is one search."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection
from functools import partial
from typing import NamedTuple

from grampus.domain.access.visible import Visible
from grampus.domain.schedules.needs import Need
from grampus.domain.schedules.outdated import (
    ANY_DATE,
    OVERRULED,
    PARTITIONS,
    UNDONE,
    Date,
    Link,
    Outdated,
    find_outdated,
)
from grampus.domain.schedules.schedule_names import name_range, workflow_of
from grampus.errors import Refused
from grampus.ledger.runs.apply.datasets.partition_links import find_links
from grampus.ledger.runs.partition_rows import as_json
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.succeeded_ticks.run_links import UNSEEN
from grampus.ledger.succeeded_ticks.tick_links import names_of
from grampus.storage.sqlite import Database

_NOT_PRUNED = """(SELECT * FROM tick_link WHERE substr(name, 1, instr(name || '/', '/') - 1)
    NOT IN (SELECT workflow FROM pruned_workflow))"""
#: SQL conditions for the links that have used the tick `?2` of `?1`. Each has its own index.
_USING = (
    "used = ?1 AND last = first AND first = ?2",
    "used = ?1 AND last > first AND last >= ?2 AND first <= ?2",
)
_WRITTEN_PARTS = """
SELECT DISTINCT part FROM dataset_partition WHERE name = ? AND line = '' AND part != ''
AND workflow = ? AND date IN (SELECT value FROM json_each(?))
"""
_WRITERS = """
SELECT w.name FROM workflow w WHERE NOT w.deleted
AND EXISTS (SELECT 1 FROM dataset_write WHERE name = ? AND workflow = w.name) ORDER BY w.name
"""


class Cause(NamedTuple):
    """Why a tick is outdated."""

    #: The workflow or task that it has used; "" if the caller may not see it.
    used: str
    tick: int
    #: False if that tick is outdated itself.
    ran_again: bool


def shown_links(db: Database) -> str:
    """Returns the table `tick_link` without the hidden dates of pruned workflows."""
    has_hidden = db.one("SELECT 1 FROM pruned_workflow LIMIT 1")
    return _NOT_PRUNED if has_hidden else "tick_link"


def _select(db: Database) -> str:
    return f"SELECT {', '.join(Link._fields)} FROM {shown_links(db)}"


def read_stale(db: Database) -> list[Link]:
    return list(map(Link._make, db.query(f"{_select(db)} WHERE stale > 0")))


def read_outdated(queries: RunQueries) -> Outdated:
    db = queries.database
    return find_outdated(read_stale(db), partial(links_to, db))


def read_waits_of(db: Database, date: Date) -> list[Link]:
    """Returns the links of a date, without those to partitions and those that were overruled."""
    sql = (
        f"{_select(db)} WHERE name IN (SELECT value FROM json_each(?)) AND tick = ?"
        f" AND schedule = ? AND stale >= 0 AND first != {ANY_DATE} ORDER BY name, via, used, first"
    )
    names = as_json(names_of(db, workflow_of(date[0])))
    return list(map(Link._make, db.query(sql, (names, date[1], date[0]))))


def links_to(db: Database, name: str) -> list[Link]:
    where = "WHERE used = ?1 AND stale >= 0 AND last"
    sql = f"{_select(db)} {where} = first UNION ALL {_select(db)} {where} > first"
    return list(map(Link._make, db.query(sql, (name,))))


def read_causes(queries: RunQueries, workflow: str, visible: Visible) -> dict[Date, Cause]:
    """Returns the outdated ticks of a workflow, each with one cause."""
    outdated = read_outdated(queries)
    dates = {
        (schedule, tick) for schedule, tick in outdated.dates() if workflow_of(schedule) == workflow
    }
    return find_causes(queries.database, outdated, dates, visible)


def find_causes(
    db: Database, outdated: Outdated, dates: Collection[Date], visible: Visible
) -> dict[Date, Cause]:
    """An input that has run again comes before one that is only outdated."""
    found: dict[Date, Cause] = {}
    for link in sorted(outdated.stale):
        if (date := (link.schedule, link.tick)) in dates and date not in found:
            found[date] = Cause(link.used, _changed_tick(db, link), ran_again=True)
    for link, tick in sorted(outdated.passed_on):
        if (date := (link.schedule, link.tick)) in dates and date not in found:
            found[date] = Cause(link.used, tick, ran_again=False)
    return {
        date: cause
        if cause.used.startswith((UNDONE, PARTITIONS, OVERRULED))
        or visible.has(workflow_of(cause.used))
        else Cause("", date[1], cause.ran_again)
        for date, cause in sorted(found.items())
    }


def _changed_tick(db: Database, link: Link) -> int:
    if link.first == link.last:
        return link.tick if link.first == ANY_DATE else link.first
    sql = " UNION ALL ".join(
        f"SELECT tick, stamp FROM {table} WHERE name = ?1 AND tick BETWEEN ?2 AND ?3"
        for table in ("data", "period_run")
    )
    row = db.one(f"{sql} ORDER BY stamp DESC LIMIT 1", (link.used, link.first, link.last))
    return link.first if row is None else int(row[0])


def has_links(db: Database, need: Need) -> bool:
    """Returns False if the needed ticks have used nothing, so that they can't be outdated."""
    return bool(db.one("SELECT 1 FROM tick_link WHERE name = ? AND tick BETWEEN ? AND ?", need))


def first_outdated(outdated: Outdated, need: Need) -> int | None:
    """Returns the oldest of the needed ticks that is outdated, or None."""
    if need.first == need.last:
        return need.first if (need.name, need.first) in outdated.successes else None
    ticks = (tick for name, tick in outdated.successes if name == need.name)
    return min((tick for tick in ticks if need.first <= tick <= need.last), default=None)


def read_users(db: Database, name: str, tick: int) -> tuple[list[tuple[str, str]], list[Link]]:
    """Returns the runs that have used a tick, each with the task that waited, and the links of the
    ticks that have. A run that is still waiting will see new data by itself."""
    of_runs = f"SELECT run, via FROM run_link WHERE seen != {UNSEEN} AND"
    runs = " UNION ALL ".join(f"{of_runs} {each}" for each in _USING)
    links = " UNION ALL ".join(f"{_select(db)} WHERE {each}" for each in _USING)
    return db.query(runs, (name, tick)), list(map(Link._make, db.query(links, (name, tick))))


def dates_of_successes(outdated: Outdated) -> dict[tuple[str, int], set[Date]]:
    """Returns the dates that have to be repaired for each outdated success."""
    found = defaultdict[tuple[str, int], set[Date]](set)
    for link in (*outdated.stale, *(link for link, _ in outdated.passed_on)):
        found[link.name, link.tick].add((link.schedule, link.tick))
    return found


def read_downstream(db: Database, workflow: str) -> set[str]:
    """Returns a workflow and all that have used it, directly or not. That includes the
    partitioned datasets between them, as links name them."""
    used = "(used = ?1 OR used > ?2 AND used < ?3)"
    sql = " UNION ".join(
        f"SELECT name FROM {shown_links(db)} WHERE {used} AND last {op} first" for op in "=>"
    )
    found, todo = {workflow}, [workflow]
    while todo:
        upstream = todo.pop()
        users = {workflow_of(name) for (name,) in db.query(sql, name_range(upstream))}
        users.update(PARTITIONS + name for name in read_written(db, upstream))
        todo += users - found
        found |= users
    return found


def read_written(db: Database, workflow: str) -> list[str]:
    """Returns the partitioned datasets that a workflow has written."""
    sql = (
        "SELECT name FROM (SELECT DISTINCT name FROM partitioned_version) v"
        " WHERE EXISTS (SELECT 1 FROM dataset_write WHERE name = v.name AND workflow = ?)"
    )
    return [name for (name,) in db.query(sql, (workflow,))]


def read_partition_users(db: Database, workflow: str, ticks: Collection[int]) -> list[Link]:
    """Returns the links that would become stale if these dates changed their partitions."""
    found: list[Link] = []
    for name in read_written(db, workflow) if ticks else ():
        parts = [part for (part,) in db.query(_WRITTEN_PARTS, (name, workflow, as_json([*ticks])))]
        used = as_json(find_links(db, name, parts))
        sql = (
            f"{_select(db)} WHERE used IN (SELECT value FROM json_each(?)) AND last = first"
            " AND (first >= ? OR first = ?)"
        )
        found += map(Link._make, db.query(sql, (used, min(ticks), ANY_DATE)))
    return found


def find_repair_starts(queries: RunQueries, dataset: str, visible: Visible) -> list[str]:
    """Returns the workflows whose repairs, with their dependents, cover all outdated readers of a
    dataset's partitions. If it has several, one of its writers stands for them all."""
    db = queries.database
    links = shown_links(db)
    sql = f"SELECT DISTINCT schedule FROM {links} WHERE stale > 0 AND +used > ? AND +used < ?"
    rows = db.query(sql, name_range(PARTITIONS + dataset)[1:])
    readers = sorted(filter(visible.has, {workflow_of(schedule) for (schedule,) in rows}))
    if len(readers) > 1:
        for (writer,) in db.query(_WRITERS, (dataset,)):
            if visible.has(writer):
                return [writer]
    return readers


def count_outdated_by(queries: RunQueries, backfill: str, visible: Visible) -> int:
    """Returns how many dates are outdated because of the runs of a backfill, or although it was
    meant to bring them up to date."""
    db = queries.database
    workflow, own, began, selected = db.one(
        "SELECT workflow, schedule, seq, selected FROM backfill WHERE id = ?", (backfill,)
    )
    rows = db.query(
        f"{_select(db)} l WHERE stale > 0 AND stale > ?4 AND (used = ?1 OR used > ?2 AND used < ?3)"
        " AND EXISTS (SELECT 1 FROM backfill_tick WHERE backfill = ?5"
        " AND tick BETWEEN l.first AND l.last)",
        (*name_range(workflow), began, backfill),
    )
    if read_written(db, workflow):
        ticks = db.query("SELECT tick FROM backfill_tick WHERE backfill = ?", (backfill,))
        stale = set(db.query(f"{_select(db)} WHERE stale > 0 AND stale > ?", (began,)))
        rows += stale.intersection(read_partition_users(db, workflow, [x for (x,) in ticks]))
    dates = find_outdated(list(map(Link._make, rows)), partial(links_to, db)).dates()
    if selected == "outdated":
        listed = db.query("SELECT tick FROM backfill_dependent WHERE backfill = ?", (backfill,))
        dates |= read_outdated(queries).dates() & {(own, tick) for (tick,) in listed}
    return sum(visible.has(workflow_of(schedule)) for schedule, _ in dates)


def require_links(queries: RunQueries) -> None:
    """Raises Refused while the runs of a migrated ledger lack their links."""
    if queries.database.one("SELECT 1 FROM unlinked"):
        raise Refused(
            "the cluster was just upgraded, and is still working out which runs depend on each"
            " other. Try again in a minute"
        )
