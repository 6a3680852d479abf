"""Records the dates whose writers of partitions had no data.

`apply` can't render the names of a writer that never started. So it only records the date, and the
leader finds the partitions when a reader misses one (`ledger/datasets/empty_partitions.py`).
"""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.datasets.options import partition_templates, write_in_full
from grampus.domain.datasets.partition_names import MAX_PARTITIONS, select
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import TaskState
from grampus.ledger.runs.apply.datasets.link_names import read_named
from grampus.ledger.runs.apply.datasets.named_partitions import link_named_partitions
from grampus.ledger.runs.apply.datasets.task_commits import withdraw_writes
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_flow.inputs import Level, path_of, read_levels
from grampus.ledger.runs.dataset_flow.ordering import read_ordering
from grampus.ledger.runs.dataset_flow.writes import read_date
from grampus.ledger.runs.dataset_rows import latest_key, read_selectors
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import read_content_ids, with_files
from grampus.storage.sqlite import Database

_FORGET = "DELETE FROM no_data WHERE name = ? AND schedule = ? AND tick = ? AND writer = ?"
_RECORD = "INSERT OR REPLACE INTO no_data VALUES (?, ?, ?, ?, ?)"
#: As many stay as a dataset can have partitions.
_TRIM = f"""
DELETE FROM no_data WHERE name = ?1 AND schedule = ?2 AND tick < (
    SELECT tick FROM no_data WHERE name = ?1 AND schedule = ?2
    ORDER BY tick DESC LIMIT 1 OFFSET {MAX_PARTITIONS}
)
"""
_WITHOUT_DATA = f"""
SELECT idx FROM task_run WHERE run = ? AND state = 'SKIPPED' AND {ReasonCode.NO_DATA.sql("reason")}
"""
_HAS_WRITTEN = "SELECT 1 FROM dataset_left WHERE run = ? AND idx = ? AND name = ?"


def record_no_data(
    tx: RunTransaction, run: str, graph: Graph, ended: Sequence[tuple[int, TaskState]]
) -> None:
    """Call it for tasks that have succeeded, or were skipped although nothing has failed."""
    db = tx.db
    ended = [(index, state) for index, state in ended if _may_write(graph, index, state)]
    if not ended or (ordering := read_ordering(db, graph, run)) is None:
        return
    own, *parents = read_levels(db, tx.find_graph, run, ended[0][0])
    if (date := read_date(db, (parents or [own])[-1].run)) is None:
        return
    for index, state in ended:
        levels = [own._replace(idx=index), *parents]
        for name in ordering.usages[index].writes if index in ordering.usages else ():
            key = name, *date, path_of(levels)
            if state == TaskState.SKIPPED or _has_left_empty(db, levels[0], name):
                db.execute(_RECORD, (*key, levels[-1].graph.task(levels[-1].idx).name))
                db.execute(_TRIM, key[:2])
            else:
                db.execute(_FORGET, key)


def _has_left_empty(db: Database, writer: Level, name: str) -> bool:
    """Returns True for a `map` without elements, and if `allow_empty` has left out a partition."""
    run, index, graph, _ = writer
    if index in graph.maps:
        return not db.one(_HAS_WRITTEN, (run, index, name))
    if not write_in_full(graph.task(index).writes[name]).allow_empty:
        return False
    selectors = read_selectors(db, run, index, name)
    present = read_content_ids(db, latest_key(db, name, line_of(db, run)), selectors)
    return bool(select(selectors, with_files(db, present))[1])


def _may_write(graph: Graph, index: int, state: TaskState) -> bool:
    """The tasks of a sub-workflow that has run have recorded their own outcomes."""
    if index in graph.starts:
        return state == TaskState.SKIPPED or index in graph.maps
    return bool(graph.task(index).writes and partition_templates(graph.task(index)))


def withdraw_after_no_data(tx: RunTransaction, at: int, run: str, graph: Graph, index: int) -> None:
    """Call it when the rules skip a task. If a task before it had no data, a first run of the date
    would write nothing here, so its earlier writes go."""
    if graph.task(index).writes or index in graph.starts:
        without_data = (each for (each,) in tx.db.query(_WITHOUT_DATA, (run,)))
        if any(graph.ancestors[index] >> each & 1 for each in without_data):
            withdraw_writes(tx, at, run, graph, index, own=True)


def link_skipped_reader(tx: RunTransaction, run: str, graph: Graph, index: int) -> bool:
    """Lets late data outdate the date of a task that is skipped for the lack of it. Returns False
    if some has arrived since the leader looked."""
    db, reader = tx.db, Level(run, index, graph, 0)
    keys = [latest_key(db, name, line_of(db, run)) for name in sorted(graph.task(index).reads)]
    present = (read_content_ids(db, key, read_named(db, reader, key.name)) for key in keys)
    if any(with_files(db, each) for each in present):
        return False
    for key in keys:
        link_named_partitions(tx, run, index, key)
    return True
