"""Rule 4 of `format: 3`: a date is outdated when a partition that it names changes.

A reader gets the newest state when it starts, and its run gets a link for each name, such as
`#sales/day=5`. So every later change is one that it has missed, whoever has made it. A commit marks
the links of runs and of dates alike, and nothing has to be worked out from the table's history.
"""

from __future__ import annotations

from collections.abc import Collection
from posixpath import commonprefix

from grampus.domain.schedules.outdated import ANY_DATE, PARTITIONS
from grampus.ledger.runs.apply.datasets.link_names import (
    MISSED,
    OF_DATASET,
    exact_links,
    link_reader,
    matching_patterns,
    read_named,
    within_limits,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.inputs import path_of, read_levels
from grampus.ledger.runs.dataset_flow.writes import has_date
from grampus.ledger.runs.dataset_rows import VersionKey
from grampus.ledger.runs.former_names import with_workflow, workflow_of_run
from grampus.ledger.runs.partition_rows import as_json
from grampus.storage.sqlite import Database

_IS_NAMED = f"last = first AND first = {ANY_DATE}"
#: The patterns in those ranges of `used` that ?1 lists.
_PATTERNS = f"""
SELECT DISTINCT used FROM json_each(?1) r CROSS JOIN {{0}} INDEXED BY {{0}}_of_tick
ON used >= r.value AND used < r.value || char(0x10ffff) WHERE {_IS_NAMED} AND instr(used, '*')
"""
_NAMING = f"used IN (SELECT value FROM json_each(?1)) AND {_IS_NAMED}"
_MARK_RUNS = f"""
UPDATE run_link INDEXED BY run_link_of_tick SET seen = {MISSED}
WHERE {_NAMING} AND seen != {MISSED} AND run != ?2
"""
_MARK_DATES = f"""
UPDATE tick_link INDEXED BY tick_link_of_tick SET stale = ?2
WHERE {_NAMING} AND (schedule, tick) IS NOT (?3, ?4)
"""


def link_named_partitions(tx: RunTransaction, run: str, reader: int, key: VersionKey) -> None:
    """Call it when a reader starts with the version `key`."""
    db, levels = tx.db, read_levels(tx.db, tx.find_graph, run, reader)
    top = levels[-1].run
    if key.name in levels[0].graph.latest_of(reader) or not has_date(db, top):
        return
    if selectors := read_named(db, levels[0], key.name):
        link_reader(db, top, path_of(levels), key, within_limits(selectors), ANY_DATE)


def has_links(tx: RunTransaction, run: str, reader: int, name: str) -> bool:
    levels = read_levels(tx.db, tx.find_graph, run, reader)
    sql = f"SELECT 1 FROM run_link WHERE {OF_DATASET} AND run = ?2 AND via = ?3 LIMIT 1"
    return tx.db.one(sql, (PARTITIONS + name, levels[-1].run, path_of(levels))) is not None


def find_naming_links(db: Database, table: str, name: str, parts: Collection[str]) -> list[str]:
    """Returns what a link in `run_link` or `tick_link` has in `used` if it names any of `parts`.

    Each date has patterns of its own, so this only looks at those that begin like the parts."""
    dataset, shared = f"{PARTITIONS}{name}/", commonprefix(list(parts))
    beginnings = [f"{dataset}{shared[:length]}*" for length in range(len(shared))]
    rows = db.query(_PATTERNS.format(table), (as_json([*beginnings, dataset + shared]),))
    return exact_links(name, parts) + matching_patterns(sorted(used for (used,) in rows), parts)


def outdate_naming_dates(tx: RunTransaction, name: str, parts: Collection[str], top: str) -> None:
    """Call it when real partitions change. `top` is the run that has written them, or "" for a put.
    A date's writes never outdate that date itself."""
    db = tx.db
    db.execute(_MARK_RUNS, (as_json(find_naming_links(db, "run_link", name, parts)), top))
    links = as_json(find_naming_links(db, "tick_link", name, parts))
    db.execute(_MARK_DATES, (links, tx.batch.revision, *_date_of(db, top)))


def _date_of(db: Database, run: str) -> tuple[str, int]:
    """Returns the schedule and the tick, as links have them. Both are empty without a date."""
    row = db.one("SELECT schedule, tick FROM run_tick WHERE run = ?", (run,))
    if row is None:
        return "", 0
    workflow = workflow_of_run(db, run)
    return with_workflow(row[0], workflow) or workflow, row[1]
