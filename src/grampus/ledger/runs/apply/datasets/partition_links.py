"""Outdates the dates whose readers name a partition that changes late. Needs apply version 13.

These are the frozen rules from before `format: 3`, whose own are in `named_partitions.py`.

Each selector is a link, such as `#sales/day=5`, from the reader to the dataset. Its `first` and
`last` are the newest date whose writes concern the reader, and its `seen` is a version. A selector
can have a second link, with the date from `later_dates.py`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from grampus.domain.datasets.partition_names import is_pattern, matches
from grampus.domain.schedules.outdated import ANY_DATE, PARTITIONS, UNDONE
from grampus.ledger.runs.apply.datasets.link_names import (
    MISSED,
    OF_DATASET,
    exact_links,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_rows import PUT_THROUGH_API, VersionKey, latest_key
from grampus.ledger.runs.partition_rows import as_json, query_states
from grampus.storage.sqlite import Database

#: After so many comparisons, the remaining patterns count as matching if their beginnings do.
_MAX_COMPARISONS = 30_000
_PATTERNS = f"""
SELECT DISTINCT used FROM {{0}} INDEXED BY {{0}}_of_pattern
WHERE used GLOB '#*[*]*' AND first >= ?2 AND {OF_DATASET} ORDER BY used
"""
#: SQL condition: a workflow has run for this date.
_HAS_RUN = """(EXISTS (SELECT 1 FROM run_tick t WHERE t.workflow = {workflow} AND t.tick = {date})
    OR EXISTS (SELECT 1 FROM data d WHERE d.name = {workflow} AND d.tick = {date}))"""
#: A task's success is recorded before the later writers of its own run.
_MARK = f"""
UPDATE tick_link INDEXED BY tick_link_of_tick SET stale = ?1
WHERE used IN (SELECT value FROM json_each(?2)) AND last = first AND first >= ?3
AND NOT (instr(name, ?4 || '/') = 1 AND tick = ?5)
AND (first >= ?6 OR NOT {_HAS_RUN.format(workflow="?4", date="tick_link.first")})
"""
#: The versions after ?3 that a run, or one that it repeats, has added.
_OWN_VERSIONS = f"""
WITH RECURSIVE own (id) AS (SELECT ?1 UNION SELECT source FROM own JOIN rerun ON run = id)
SELECT version FROM dataset_write INDEXED BY dataset_write_by_top
WHERE name = ?2 AND top IN own AND version > ?3
UNION ALL SELECT wrote FROM dataset_use WHERE run IN own AND idx = {PUT_THROUGH_API} AND +name = ?2
"""
_MARK_MISSED = f"""
WITH RECURSIVE own (id) AS (
    SELECT ?5 UNION SELECT run FROM dataset_use WHERE name = ?1 AND trial = '' AND version = ?2 - 1
    AND idx = {PUT_THROUGH_API} AND wrote = ?2
    UNION SELECT run FROM own CROSS JOIN rerun ON source = id
)
UPDATE run_link SET seen = {MISSED} WHERE used IN (SELECT value FROM json_each(?3))
AND last = first AND first >= ?4 AND seen BETWEEN 0 AND ?2 - 1 AND run NOT IN own
"""
_NEW_STATES = "dataset_partition n INDEXED BY dataset_partition_by_first"
_IS_NEW = "n.name = ?1 AND n.line = '' AND n.first = ?2"
#: The successes that have written a partition only after what it has gone back to.
_UNDONE = f"""
INSERT OR IGNORE INTO tick_link
SELECT t.used, t.date, t.schedule, '', '{UNDONE}' || ?1 || '/' || w.part, t.date, t.date, ?3 FROM (
    SELECT p.part, p.workflow, p.date FROM {_NEW_STATES}
    CROSS JOIN dataset_partition p USING (name, line, part) WHERE {_IS_NEW} AND p.is_dated
    AND n.part != '' GROUP BY 1, 2, 3 HAVING min(p.first) > iif(n.content > 0, n.origin, 0)
) w CROSS JOIN tick_version t ON t.used = w.workflow AND t.date = w.date AND +t.name = ?1
"""
_BROUGHT_BACK = f"""
DELETE FROM tick_link AS l WHERE used > '{UNDONE}' || ?1 || '/' AND used < '{UNDONE}' || ?1 || '0'
AND last = first AND EXISTS (
    SELECT 1 FROM dataset_partition n CROSS JOIN dataset_partition p USING (name, line, part)
    WHERE {_IS_NEW} AND n.part = substr(l.used, length(?1) + 3) AND n.content > 0
    AND p.first <= n.origin AND p.workflow = l.name AND p.date = l.tick
)
"""
#: SQL condition: the link `l` marks a partition that went back after the writers of the run ?5.
IS_STILL_UNDONE = f"""l.used GLOB '{UNDONE}*/*' AND EXISTS (
    SELECT 1 FROM dataset_left CROSS JOIN dataset_partition p USING (name)
    WHERE run = ?5 AND name = substr(l.used, 2, instr(l.used, '/') - 2) AND p.line = ''
    AND p.part = substr(l.used, instr(l.used, '/') + 1) AND p.top = '' AND p.first > version
    AND NOT EXISTS (SELECT 1 FROM dataset_partition WHERE (name, line, part) = (p.name, '', p.part)
        AND first > p.first AND workflow = l.name AND date = l.tick)
)"""


class Writer(NamedTuple):
    workflow: str
    tick: int
    #: The first of its workflow's own dates that its change concerns.
    date: int


def link_later_dates(
    db: Database, run: str, via: str, seen: VersionKey, dates: Mapping[str, int]
) -> None:
    """Call it after `link_reader`, with a date for some selectors."""
    sql = "INSERT INTO run_link SELECT ?1, ?2, ?3 || key, value, value, ?4, '' FROM json_each(?5)"
    db.execute(sql, (run, via, f"{PARTITIONS}{seen.name}/", seen.version, as_json(dates)))


def _matching(links: Iterable[str], parts: Collection[str]) -> list[str]:
    """Returns those links to patterns that match any of the partitions."""
    names, room, found = sorted(parts), _MAX_COMPARISONS, []
    for link in links:
        pattern = link.partition("/")[2]
        prefix = pattern.partition("*")[0]
        for at in range(bisect_left(names, prefix), len(names)):
            if not names[at].startswith(prefix):
                break
            room -= 1
            if room < 0 or matches(pattern, names[at]):
                found.append(link)
                break
    return found


def _is_narrow(link: str) -> bool:
    """False for `*` and `day=*`. Their readers expect runs without a date to extend the table."""
    return any(level.split("=", 1)[-1] != "*" for level in link.split("/")[1:])


def find_links(
    db: Database, name: str, parts: Collection[str], date: int | None, table: str = "tick_link"
) -> list[str]:
    """Returns what a link of this date or a later one has in `used` if it names any of `parts`."""
    rows = db.query(_PATTERNS.format(table), (PARTITIONS + name, date or 0))
    patterns = [used for (used,) in rows if date is not None or _is_narrow(used)]
    return exact_links(name, parts) + _matching(patterns, parts)


def outdate_readers(
    tx: RunTransaction, name: str, parts: Collection[str], date: int | None, writer: Writer
) -> None:
    """`date` is the first one that the change concerns, or None if it only extends the table."""
    sql = f"SELECT 1 FROM tick_link WHERE {OF_DATASET} AND last = first LIMIT 1"
    if tx.db.one(sql, (PARTITIONS + name,)):
        links = find_links(tx.db, name, parts, date)
        tx.db.execute(_MARK, (tx.batch.revision, as_json(links), date or 0, *writer))


def remember_missed(
    db: Database, key: VersionKey, parts: Collection[str], date: int | None, writer: str
) -> None:
    """Call it when the history forgets changes, because a rerun can still reuse their readers."""
    links = as_json(find_links(db, key.name, parts, date, "run_link"))
    db.execute(_MARK_MISSED, (key.name, key.version, links, date or 0, writer))


def outdate_all_readers(tx: RunTransaction, name: str) -> None:
    sql = f"UPDATE tick_link SET stale = ?2 WHERE {OF_DATASET} AND last = first"
    tx.db.execute(sql, (PARTITIONS + name, tx.batch.revision))


def keep_partition_links(
    tx: RunTransaction,
    run: str,
    success: tuple[str, int, str],
    links: Iterable[tuple[str, str, int, int, int]],
) -> None:
    """Gives a success, by name, tick and schedule, these links of its run."""
    groups: dict[tuple[VersionKey, int], list[tuple[str, str]]] = {}
    for via, used, date, _, seen in links:
        name = used.removeprefix(PARTITIONS).partition("/")[0]
        groups.setdefault((VersionKey(name, "", seen), date), []).append((via, used))
    for (key, date), group in groups.items():
        stale = _changed_meanwhile(tx.db, run, key, date, sorted({used for _, used in group}))
        rows = [(via, used, tx.batch.revision if used in stale else 0) for via, used in group]
        tx.db.execute(
            "INSERT INTO tick_link SELECT ?1, ?2, ?3, value ->> 0, value ->> 1, ?4, ?4, value ->> 2"
            " FROM json_each(?5)",
            (*success, date, as_json(rows)),
        )


def _changed_meanwhile(
    db: Database, run: str, seen: VersionKey, date: int, links: list[str]
) -> set[str]:
    if seen.version == MISSED:
        return set(links)
    if date == ANY_DATE or latest_key(db, seen.name, "") == seen:  # See `named_partitions.py`.
        return set()
    # `_matching` compares the rest of each pattern, within its limit.
    selectors = ["".join(each.partition("/")[2].partition("*")[:2]) for each in links]
    follows = _HAS_RUN.format(workflow="p.workflow", date=date)
    since = f"iif(p.date IS NOT p.concerns AND {follows}, p.date, p.concerns)"
    condition = f"p.first > ?3 AND p.outdates AND coalesce({since}, 0) <= {date}"
    if not (changes := query_states(db, f"p.first, {since}", condition, seen, selectors)):
        return set()
    own = {version for (version,) in db.query(_OWN_VERSIONS, (run, seen.name, seen.version))}
    dates = [(part, date) for part, version, date in changes if version not in own]
    patterns = list(filter(is_pattern, links))
    return {
        *exact_links(seen.name, (part for part, _ in dates)),
        *_matching(patterns, {part for part, date in dates if date is not None}),
        *_matching(filter(_is_narrow, patterns), {part for part, date in dates if date is None}),
    }


def update_undone_partitions(tx: RunTransaction, key: VersionKey, *, is_whole: bool) -> None:
    """Call it when partitions have gone back. `update_undone` marks the dates of whole versions."""
    tx.db.execute(_BROUGHT_BACK, (key.name, key.version))
    if not is_whole:
        tx.db.execute(_UNDONE, (key.name, key.version, tx.batch.revision))
