"""Rule 4 of data: a date is outdated when a partition that it names changes.

A reader gets the newest state when it starts, and its run gets a link for each name, such as
`#sales/day=5`. So every later change is one that it has missed, whoever has made it. A commit marks
the links of runs and of dates alike, and nothing has to be worked out from the table's history.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from posixpath import commonprefix

import msgspec

from grampus.domain.datasets.partition_names import is_pattern, takes_all
from grampus.domain.datasets.pattern_shapes import Shape, pattern_for, shape_of, with_single_stars
from grampus.domain.flow.elements import element_index
from grampus.domain.schedules.outdated import ANY_DATE, PARTITIONS
from grampus.ledger.runs.apply.datasets.link_names import (
    MISSED,
    exact_links,
    link_reader,
    read_named,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.inputs import path_of, read_levels
from grampus.ledger.runs.dataset_flow.writes import has_date, read_date
from grampus.ledger.runs.dataset_rows import VersionKey
from grampus.ledger.runs.partition_rows import as_json
from grampus.storage.sqlite import Database

#: A map with more names counts as naming all that begins like them. No other task can have more.
MAX_LINKS = 2_000
#: A reader that would give a dataset more shapes of patterns counts as naming all of it.
MAX_SHAPES = 50
_NAMING = f"used IN (SELECT value FROM json_each(?1)) AND last = first AND first = {ANY_DATE}"
_MARK_RUNS = f"""
UPDATE run_link INDEXED BY run_link_of_tick SET seen = {MISSED}
WHERE {_NAMING} AND seen != {MISSED} AND run NOT IN (
    SELECT other.run FROM run_tick own JOIN run_tick other USING (workflow, tick, schedule)
    WHERE own.run = ?2
)
"""
_MARK_DATES = f"""
UPDATE tick_link INDEXED BY tick_link_of_tick SET stale = ?2
WHERE {_NAMING} AND (schedule, tick) IS NOT (?3, ?4)
"""
_HAS_READ = """
SELECT 1 FROM element e CROSS JOIN map m ON m.run = e.run AND m.idx = ?2
WHERE e.run = ?1 AND e.idx >= ?3 AND e.idx < ?4 AND e.idx != ?5 AND e.round >= m.since
AND e.state IN ('RUNNING', 'SUCCEEDED') LIMIT 1
"""


def link_named_partitions(tx: RunTransaction, run: str, reader: int, key: VersionKey) -> None:
    """Call it when a reader starts with the version `key`."""
    db, levels = tx.db, read_levels(tx.db, tx.find_graph, run, reader)
    top = levels[-1].run
    if key.name in levels[0].graph.latest_of(reader) or not has_date(db, top):
        return
    if selectors := read_named(db, levels[0], key.name):
        link_reader(db, top, path_of(levels), key, _add_shapes(db, key.name, selectors))


def has_other_element_read(db: Database, run: str, task: int, element: int) -> bool:
    """Returns True if a map's links have to stay, because they count for another element."""
    elements = element_index(task, 0), element_index(task + 1, 0)
    return db.one(_HAS_READ, (run, task, *elements, element)) is not None


def _add_shapes(db: Database, name: str, selectors: Sequence[str]) -> Sequence[str]:
    """Returns the selectors as their links have them."""
    if len(selectors) > MAX_LINKS:
        selectors = [commonprefix(selectors).partition("*")[0] + "*"]
    shapes = {shape_of(each) for each in selectors if is_pattern(each)}
    known = _read_shapes(db, name)
    if takes_all(selectors) or (shapes - known and len(shapes | known) > MAX_SHAPES):
        selectors, shapes = ["*"], {shape_of("*")}
    rows = sorted((name, as_json(shape)) for shape in shapes)
    db.executemany("INSERT OR IGNORE INTO pattern_shape VALUES (?, ?)", rows)
    return [with_single_stars(each) for each in selectors]


def _read_shapes(db: Database, name: str) -> set[Shape]:
    rows = db.query("SELECT shape FROM pattern_shape WHERE name = ?", (name,))
    return {msgspec.json.decode(shape, type=Shape) for (shape,) in rows}


def outdate_naming_dates(tx: RunTransaction, name: str, parts: Collection[str], top: str) -> None:
    """Call it when real partitions change. `top` is the run that has written them, or "" for a put.
    A date's writes never outdate that date itself."""
    db = tx.db
    patterns = {pattern_for(shape, part) for shape in _read_shapes(db, name) for part in parts}
    links = exact_links(name, parts) + sorted(f"{PARTITIONS}{name}/{x}" for x in patterns if x)
    db.execute(_MARK_RUNS, (as_json(links), top))
    date = read_date(db, top) or ("", 0)
    db.execute(_MARK_DATES, (as_json(links), tx.batch.revision, *date))
