"""Turns the partitions that a reader names into links, such as `#sales/day=5`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from grampus.domain.datasets.options import read_key
from grampus.domain.datasets.partition_names import takes_all, with_parents
from grampus.domain.flow.elements import element_index
from grampus.domain.schedules.outdated import ANY_DATE, PARTITIONS
from grampus.ledger.runs.dataset_flow.inputs import Level
from grampus.ledger.runs.dataset_rows import VersionKey, read_selectors_of_reader
from grampus.ledger.runs.partition_rows import as_json
from grampus.storage.sqlite import Database

#: In place of `run_link.seen`: the reader has missed a change.
MISSED = -2
#: SQL condition for the links to the dataset ?1, which begins with PARTITIONS.
OF_DATASET = "used > ?1 || '/' AND used < ?1 || '0'"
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


def link_reader(
    db: Database, run: str, via: str, seen: VersionKey, selectors: Sequence[str]
) -> None:
    prefix = PARTITIONS + seen.name
    sql = f"DELETE FROM run_link WHERE run = ?2 AND via = ?3 AND {OF_DATASET}"
    db.execute(sql, (prefix, run, via))
    names = [f"{prefix}/{each}" for each in (["*"] if takes_all(selectors) else selectors)]
    db.execute(
        "INSERT OR IGNORE INTO run_link SELECT ?1, ?2, value, ?3, ?3, ?4, '' FROM json_each(?5)",
        (run, via, ANY_DATE, seen.version, as_json(names)),
    )


def exact_links(name: str, parts: Iterable[str]) -> list[str]:
    folders = {folder for part in parts for folder in with_parents(part)}
    return [f"{PARTITIONS}{name}/{folder}" for folder in sorted(folders)]
