"""Turns the partitions that a reader names into links, such as `#sales/day=5`, and finds the links
that name a partition. Needs apply version 13."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable, Sequence
from posixpath import commonprefix

from grampus.domain.datasets.options import read_key
from grampus.domain.datasets.partition_names import is_pattern, matches, takes_all, with_parents
from grampus.domain.flow.elements import element_index
from grampus.domain.schedules.outdated import PARTITIONS
from grampus.ledger.runs.dataset_flow.inputs import Level
from grampus.ledger.runs.dataset_rows import VersionKey, read_selectors_of_reader
from grampus.ledger.runs.partition_rows import as_json
from grampus.storage.sqlite import Database

#: A task that names more partitions or patterns counts as naming one pattern that covers them.
MAX_NAMES, MAX_PATTERNS = 1_000, 50
#: In place of `run_link.seen`: the reader has missed a change.
MISSED = -2
#: SQL condition for the links to the dataset ?1, which begins with PARTITIONS.
OF_DATASET = "used > ?1 || '/' AND used < ?1 || '0'"
#: After so many comparisons, the remaining patterns count as matching if their beginnings do.
_MAX_COMPARISONS = 30_000
_OF_ELEMENTS = """
SELECT DISTINCT j.value FROM task_selectors, json_each(CAST(selectors AS TEXT), '$."' || ? || '"') j
WHERE run = ? AND idx >= ? AND idx < ? ORDER BY 1
"""


def read_named(db: Database, reader: Level, name: str) -> Sequence[str]:
    """Returns the selectors of a reader. The task of a `map` has those of all its elements."""
    run, index, graph, _ = reader
    shared = read_selectors_of_reader(db, graph, run, index, name)
    if shared or graph.is_dynamic or index not in graph.maps:
        return shared
    key, elements = read_key(graph.task(index), name), (index, index + 1)
    rows = db.query(_OF_ELEMENTS, (key, run, *(element_index(each, 0) for each in elements)))
    return [selector for (selector,) in rows]


def within_limits(selectors: Sequence[str]) -> Sequence[str]:
    if len(selectors) <= MAX_NAMES and sum(map(is_pattern, selectors)) <= MAX_PATTERNS:
        return selectors
    return [commonprefix(selectors).partition("*")[0] + "*"]


def link_reader(
    db: Database, run: str, via: str, seen: VersionKey, selectors: Sequence[str], date: int
) -> None:
    prefix = PARTITIONS + seen.name
    sql = f"DELETE FROM run_link WHERE run = ?2 AND via = ?3 AND {OF_DATASET}"
    db.execute(sql, (prefix, run, via))
    names = [f"{prefix}/{each}" for each in (["*"] if takes_all(selectors) else selectors)]
    db.execute(
        "INSERT OR IGNORE INTO run_link SELECT ?1, ?2, value, ?3, ?3, ?4, '' FROM json_each(?5)",
        (run, via, date, seen.version, as_json(names)),
    )


def exact_links(name: str, parts: Iterable[str]) -> list[str]:
    folders = {folder for part in parts for folder in with_parents(part)}
    return [f"{PARTITIONS}{name}/{folder}" for folder in sorted(folders)]


def matching_patterns(links: Iterable[str], parts: Collection[str]) -> list[str]:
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
