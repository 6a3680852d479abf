"""Records how a starting reader sees a partitioned dataset under the earlier data rules.

That happens once for a whole `map`. The leader then works out each attempt's partitions.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from posixpath import commonprefix

from msgspec.structs import replace

from grampus.domain.datasets.earlier_selection import Viewpoint, select_states
from grampus.domain.datasets.partition_names import is_pattern
from grampus.domain.datasets.partition_states import ABSENT
from grampus.domain.schedules.outdated import PARTITIONS
from grampus.ledger.runs.apply.datasets.link_names import (
    link_reader,
    read_named,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.earlier_rules import find_viewpoint
from grampus.ledger.runs.dataset_flow.inputs import Inputs, read_levels
from grampus.ledger.runs.dataset_flow.writes import has_date
from grampus.ledger.runs.dataset_rows import VersionKey, read_selectors
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import (
    IN_VERSION,
    as_json,
    names_partitions,
    read_histories,
    read_layers,
    read_shape,
)
from grampus.storage.sqlite import Database

#: A task that names more partitions or patterns counts as naming one pattern that covers them.
MAX_NAMES, MAX_PATTERNS = 1_000, 50
#: The names in ?4 that a single date after ?5 has written, but not in the workflow ?6. A name can
#: also be a folder. `only_writer` is set for a partition with no state from anywhere else.
_OF_ONE_LATER_DATE = f"""
SELECT n.value, min(p.date) FILTER (WHERE p.is_dated) AS its_date, min(p.first), iif(
    min(p.is_dated AND p.part = n.value) AND min(p.workflow) = max(p.workflow), min(p.workflow), ''
) AS only_writer
FROM json_each(?4) n CROSS JOIN dataset_partition p INDEXED BY sqlite_autoindex_dataset_partition_1
ON p.name = ?1 AND p.line = ?2 AND p.part >= n.value AND p.part < n.value || '0'
WHERE (p.part = n.value OR p.part > n.value || '/') AND p.first <= ?3 GROUP BY n.value
HAVING its_date > ?5 AND its_date = max(p.date) FILTER (WHERE p.is_dated)
AND NOT max(p.workflow = ?6) AND max(p.content > {ABSENT} AND {IN_VERSION}) ORDER BY n.value
"""


def record_view(tx: RunTransaction, run: str, graph: Graph, reader: int, key: VersionKey) -> None:
    db, name = tx.db, key.name
    sql = "DELETE FROM partition_view WHERE run = ? AND idx = ? AND name = ?"
    db.execute(sql, (run, reader, name))
    is_partitioned = read_shape(db, key) is not None
    if not is_partitioned and key.version and not names_partitions(graph, reader, name):
        return
    inputs = Inputs(db, read_levels(db, tx.find_graph, run, reader))
    named = read_named(db, inputs.levels[0], name)
    is_per_element = bool(named) and not read_selectors(db, run, reader, name)
    selectors = _within_limits(named)
    view, lowest = find_viewpoint(db, inputs, name), read_layers(db, key)[0]
    seen = 0 if lowest.trial else lowest.version
    date = max([inputs.top.tick, *(each.date for each in (view.awaited.values() if view else ()))])
    is_tied = is_partitioned and not key.trial and name not in graph.latest_of(reader)
    if is_tied and view and view.floor < key.version:
        if view.is_fresh or is_per_element:
            view, seen = _settle(db, view, key, selectors, named, date)
        sql = "INSERT INTO partition_view VALUES (?, ?, ?, ?)"
        db.execute(sql, (run, reader, name, as_json(view)))
    if not has_date(db, inputs.top.run):
        return
    link = inputs.top.run, inputs.path(inputs.levels[0]), VersionKey(name, "", seen)
    link_reader(db, *link, selectors, date)
    if named and not key.trial:
        later = _find_later_dates(db, key, named, inputs.workflow, date, view if is_tied else None)
        _link_later_dates(db, *link, dict(later[:MAX_NAMES]))


def _within_limits(selectors: Sequence[str]) -> Sequence[str]:
    if len(selectors) <= MAX_NAMES and sum(map(is_pattern, selectors)) <= MAX_PATTERNS:
        return selectors
    return [commonprefix(selectors).partition("*")[0] + "*"]


def _settle(
    db: Database,
    view: Viewpoint,
    key: VersionKey,
    selectors: Sequence[str],
    named: Sequence[str],
    date: int,
) -> tuple[Viewpoint, int]:
    """Decides for all elements which commits they see. Also returns the version up to which they
    miss no correction."""
    histories = read_histories(db, key, selectors, view.floor)
    selected = select_states(view, histories, set(named))
    states = [state for history in histories.values() for state in history]
    missed = [
        each.first - 1
        for each in states
        if each.first in selected.hidden and each.outdates and (each.date or 0) <= date
    ]
    shown = selected.shown.intersection(
        each.first
        for history in histories.values()
        for each in history
        if not (view.is_meant(each) and view.is_meant(history[0]))
    )
    view = replace(view, shown=tuple(sorted(shown)), hidden=tuple(sorted(selected.hidden)))
    return view, min(missed, default=key.version)


def copy_view(db: Database, source: tuple[str, int], run: str, index: int) -> None:
    sql = "INSERT OR REPLACE INTO partition_view SELECT ?, ?, name, viewpoint FROM partition_view"
    db.execute(f"{sql} WHERE run = ? AND idx = ?", (run, index, *source))


def _find_later_dates(
    db: Database,
    key: VersionKey,
    selectors: Iterable[str],
    workflow: str,
    date: int,
    view: Viewpoint | None,
) -> list[tuple[str, int]]:
    """Returns selectors with their dates. `workflow`, `date` and `view` are the reader's.

    Changes otherwise only outdate their own date and later ones, so that repairs come to an end.
    This only counts what a reader names without a pattern, and just one date has written."""
    names = as_json([each for each in selectors if not is_pattern(each)])
    rows = db.query(_OF_ONE_LATER_DATE, (*key, names, date, workflow))
    return [
        (name, later_date)
        for name, later_date, first_version, only_writer in rows
        if view is None or _gets_reload(view, only_writer, first_version)
    ]


def _gets_reload(view: Viewpoint, writer: str, first_version: int) -> bool:
    """A follower gets a later date only for a partition that has no state meant for it."""
    return writer in view.awaited and first_version > view.awaited[writer].version


def _link_later_dates(
    db: Database, run: str, via: str, seen: VersionKey, dates: Mapping[str, int]
) -> None:
    """Call it after `link_reader`, with a date for some selectors."""
    sql = "INSERT INTO run_link SELECT ?1, ?2, ?3 || key, value, value, ?4, '' FROM json_each(?5)"
    db.execute(sql, (run, via, f"{PARTITIONS}{seen.name}/", seen.version, as_json(dates)))
