"""Records which versions tasks leave for those after them."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.flow.elements import FIRST_ELEMENT, element_index
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.drafts import find_atomic
from grampus.ledger.runs.dataset_flow.inputs import END, Level, read_levels
from grampus.ledger.runs.dataset_flow.ordering import plan_ordering, read_ordering
from grampus.ledger.runs.dataset_rows import VersionKey, is_draft, reader_index, trial_of
from grampus.ledger.runs.former_names import workflow_of_run
from grampus.ledger.runs.graph import Graph

#: For how many versions of a dataset the ledger remembers who wrote them.
MAX_WRITES = 10_000
_LEAVE = """
INSERT INTO dataset_left VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE
SET trial = excluded.trial, version = excluded.version, top = excluded.top, draft = excluded.draft
WHERE excluded.version >= version
"""
_SEE = """
INSERT INTO dataset_seen VALUES (?, ?, ?, ?)
ON CONFLICT DO UPDATE SET version = min(version, excluded.version)
"""
_COPY_SKIPS = """
INSERT OR REPLACE INTO dataset_skip SELECT ?, ?, name, version FROM dataset_skip
WHERE run = ? AND idx = ?
"""
#: A run's backfill, whether it is a retry or rerun, and whether its tick has succeeded before.
RUN_HISTORY = """
SELECT t.backfill, r.round > 1 OR EXISTS (SELECT 1 FROM rerun WHERE run = r.id),
    EXISTS (SELECT 1 FROM data WHERE name = t.workflow AND tick = t.tick AND run != r.id)
FROM run r LEFT JOIN run_tick t ON t.run = r.id WHERE r.id = ?
"""


def order_new_run(tx: RunTransaction, run: str, graph: Graph) -> Graph:
    """Fixes the ordering of a run, and returns its graph with the edges that this adds."""
    if (ordering := plan_ordering(tx.db, tx.find_graph, graph)) is None:
        return graph
    tx.db.execute("INSERT INTO dataset_run VALUES (?, ?)", (run, ordering.stored))
    names = {*ordering.reads, *ordering.writes}
    rows = [(run, name) for name in sorted(names)]
    tx.db.executemany("INSERT INTO dataset_user VALUES (?, ?)", rows)
    return ordering.graph if ordering.orders else graph


def order_earlier_run(tx: RunTransaction, run: str, graph: Graph) -> None:
    """Call it for a new round. A run from before this version follows its rules from then on."""
    if read_ordering(tx.db, graph, run) is None and order_new_run(tx, run, graph) is not graph:
        tx.db.execute("UPDATE run SET ruled = 1 WHERE id = ?", (run,))


def record_write(tx: RunTransaction, name: str, version: int, parent: int, run: str) -> None:
    """Records a new real version. `run` is "" for a put."""
    row = "", 0, "", "", "", 0, ""
    if run:
        top = read_levels(tx.db, tx.find_graph, run, END)[-1]
        backfill, is_rerun, was_done = tx.db.one(RUN_HISTORY, (top.run,))
        repair = (backfill or top.run) if is_rerun or was_done else ""
        round = tx.db.value("SELECT round FROM run WHERE id = ?", (top.run,))
        workflow = workflow_of_run(tx.db, top.run)
        row = workflow, top.tick, top.run, run, repair, round, backfill or ""
    sql = "INSERT INTO dataset_write VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, 0)"
    tx.db.execute(sql, (name, version, *row, parent))
    sql = "DELETE FROM dataset_write WHERE name = ? AND version <= ?"
    tx.db.execute(sql, (name, version - MAX_WRITES))


def leave(tx: RunTransaction, run: str, index: int, key: VersionKey, base: VersionKey) -> None:
    """Records the version that a writer's success has left, whether or not it is a new one."""
    if atomic := find_atomic(tx.db, run):
        sql = "INSERT OR IGNORE INTO dataset_draft VALUES (?, ?, ?, ?, ?)"
        tx.db.execute(sql, (atomic.line, key.name, atomic.run, base.trial, base.version))
    if key.version:
        levels = read_levels(tx.db, tx.find_graph, run, index)
        row = *key, base.trial, base.version, levels[-1].run
        _leave(tx, levels, row, atomic.line if atomic else "")


def _leave(tx: RunTransaction, levels: list[Level], row: tuple[str | int, ...], draft: str) -> None:
    """The parents of an atomic run learn nothing of its drafts."""
    for level in levels:
        tx.db.execute(_LEAVE, (level.run, reader_index(level.graph, level.idx), *row, draft))
        if draft and find_atomic(tx.db, level.run) == (level.run, draft):
            break


def record_seen(tx: RunTransaction, levels: list[Level], name: str, version: int) -> None:
    """Records what a reader has got, for the writers after it."""
    rows = [(each.run, reader_index(each.graph, each.idx), name, version) for each in levels]
    tx.db.executemany(_SEE, rows)


def warn_if_unwritten(tx: RunTransaction, run: str, graph: Graph, index: int) -> None:
    """Call it when a user sets a task to SUCCEEDED that hasn't."""
    for name in sorted(graph.task(index).writes):
        text = (
            f"it was set to SUCCEEDED, but dataset {name} only keeps the changes of attempts that"
            " succeed. To be able to overrule a check, give it a task of its own with `reads`"
        )
        add_warning(tx, run, text, index=index, counts=False)


def copy_left(tx: RunTransaction, source: tuple[str, int], run: str, index: int) -> None:
    """Gives a task what the task that it reuses has seen and left."""
    tx.db.execute(_COPY_SKIPS, (run, index, *source))
    _copy_selectors(tx, source, run, index)
    sql = "SELECT name, version FROM dataset_seen WHERE run = ? AND idx = ? ORDER BY name"
    for name, version in tx.db.query(sql, source):
        record_seen(tx, read_levels(tx.db, tx.find_graph, run, index), name, version)
    for name, trial, version, base_trial, base, top, draft in tx.db.query(
        "SELECT name, trial, version, base_trial, base, top, draft FROM dataset_left"
        " WHERE run = ? AND idx = ? ORDER BY name",
        source,
    ):
        own = trial_of(tx.db, run)  # A new trial has copies of the private versions.
        line, base_line = (x if is_draft(x) else x and own for x in (trial, base_trial))
        row = name, line, version, base_line, base, top
        _leave(tx, read_levels(tx.db, tx.find_graph, run, index), row, draft)


def _copy_selectors(tx: RunTransaction, source: tuple[str, int], run: str, index: int) -> None:
    earlier, there = source
    sql = (
        "INSERT OR REPLACE INTO task_selectors SELECT ?1, ?2 + idx - ?4, selectors"
        " FROM task_selectors WHERE run = ?3 AND idx >= ?4 AND idx < ?5 ORDER BY idx"
    )
    tx.db.execute(sql, (run, index, earlier, there, there + 1))
    if index < FIRST_ELEMENT:
        elements = element_index(there, 0), element_index(there + 1, 0)
        tx.db.execute(sql, (run, element_index(index, 0), earlier, *elements))


def forget_left(tx: RunTransaction, run: str, indexes: Iterable[int]) -> None:
    """Call it for the tasks and calls that start over."""
    rows = [(run, index) for index in sorted(indexes)]
    tx.db.executemany("DELETE FROM dataset_skip WHERE run = ? AND idx = ?", rows)
    for table in ("dataset_left", "dataset_seen"):
        tx.db.executemany(f"DELETE FROM {table} WHERE run = ? AND idx = ?", rows)
        tx.db.execute(
            f"DELETE FROM {table} AS t WHERE run = ?1 AND idx >= ?2"
            " AND NOT EXISTS (SELECT 1 FROM call WHERE run = ?1 AND idx = t.idx)",
            (run, FIRST_ELEMENT),
        )
