"""Finds the links to a dataset's partitions, and marks the dates whose partitions go back."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable

from grampus.domain.datasets.partition_names import matches
from grampus.domain.schedules.outdated import PARTITIONS, UNDONE
from grampus.ledger.runs.apply.datasets.link_names import (
    OF_DATASET,
    exact_links,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_rows import VersionKey
from grampus.storage.sqlite import Database

#: After so many comparisons, the remaining patterns count as matching if their beginnings do.
_MAX_COMPARISONS = 30_000
_PATTERNS = f"""
SELECT DISTINCT used FROM tick_link INDEXED BY tick_link_of_pattern
WHERE used GLOB '#*[*]*' AND {OF_DATASET} ORDER BY used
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


def matching_links(links: Iterable[str], parts: Collection[str]) -> list[str]:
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


def find_links(db: Database, name: str, parts: Collection[str]) -> list[str]:
    """Returns what a date's link has in `used` if it names any of `parts`."""
    patterns = [used for (used,) in db.query(_PATTERNS, (PARTITIONS + name,))]
    return exact_links(name, parts) + matching_links(patterns, parts)


def outdate_all_readers(tx: RunTransaction, name: str) -> None:
    sql = f"UPDATE tick_link SET stale = ?2 WHERE {OF_DATASET} AND last = first"
    tx.db.execute(sql, (PARTITIONS + name, tx.batch.revision))


def update_undone_partitions(tx: RunTransaction, key: VersionKey, *, is_whole: bool) -> None:
    """Call it when partitions have gone back. `update_undone` marks the dates of whole versions."""
    tx.db.execute(_BROUGHT_BACK, (key.name, key.version))
    if not is_whole:
        tx.db.execute(_UNDONE, (key.name, key.version, tx.batch.revision))
