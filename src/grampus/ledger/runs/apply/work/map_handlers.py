"""Handlers of the commands by which the leader controls tasks with `map`."""

from __future__ import annotations

from grampus.domain.flow.elements import element_index
from grampus.domain.run import FINAL_RUN, TaskState
from grampus.domain.run_warnings import NAMED_ELEMENTS, TOLERATED, describe_tolerated
from grampus.ledger.runs.apply.flow import Flow
from grampus.ledger.runs.apply.maps import fill_map, outcome_of_map, read_map
from grampus.ledger.runs.apply.progress import end_map, end_task, finish_run_if_done
from grampus.ledger.runs.apply.rows.booking_rows import delete_of_elements
from grampus.ledger.runs.apply.rows.partial_rows import delete_partials, store_partial
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.rows.warning_rows import add_warning, withdraw_warning
from grampus.ledger.runs.apply.rows.work_rows import close_work
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.events import ElementsDeleted
from grampus.ledger.runs.flow_commands import AddItems, CollectMap, FillMap, TrimRun
from grampus.ledger.runs.graph import Graph


def add_items(tx: RunTransaction, command: AddItems) -> bool | Refusal:
    """Stores a part of the list before the task continues. The first part replaces an earlier list,
    which another leader may not have completed."""
    if refusal := check_epoch(tx, command.epoch):
        return refusal
    key = (command.run, command.index)
    opened = tx.db.value("SELECT opened FROM work WHERE run = ? AND idx = ?", key)
    if opened != command.opened:
        return False
    first = command.first
    if first == 0:
        tx.db.execute("DELETE FROM map_items WHERE run = ? AND idx = ?", key)
    for count, items in command.pieces:
        tx.db.execute(
            "INSERT OR REPLACE INTO map_items (run, idx, first, items) VALUES (?, ?, ?, ?)",
            (*key, first, items),
        )
        first += count
    return True


def fill(tx: RunTransaction, command: FillMap) -> bool | Refusal:
    """Continues to skip elements that succeeded in an earlier round."""
    if refusal := check_epoch(tx, command.epoch):
        return refusal
    run, index = command.run, command.index
    if close_work(tx, run, index, command.opened, "fill") is None:
        return False
    row = read_run(tx, run)
    assert row is not None
    graph = tx.graph(row.workflow, row.version)
    if index in graph.group_upstream:
        flow = Flow(tx, command.at, row, graph)
        flow.groups.fill(index)
        finish_run_if_done(tx, command.at, flow.settle())
        return True
    found = read_map(tx, run, index)
    end_map(tx, command.at, row, graph, fill_map(tx, command.at, row, graph, index, found))
    return True


def collect(tx: RunTransaction, command: CollectMap) -> bool | Refusal:
    """Ends a task whose elements have all ended, and stores the list of their results."""
    if refusal := check_epoch(tx, command.epoch):
        return refusal
    run, index, value = command.run, command.index, command.output
    reason = close_work(tx, run, index, command.opened, "collect")
    if reason is None:
        return _collect_partial(tx, command)
    row = read_run(tx, run)
    assert row is not None
    state = TaskState.FAILED if command.reason else TaskState.SUCCEEDED
    if value is not None:
        tx.db.execute(
            "INSERT OR REPLACE INTO output (run, task, encoding, data, blob, size)"
            " VALUES (?, ?, ?, ?, ?, ?)",
            (run, index, value.encoding, value.data, value.blob, value.size),
        )
    graph = tx.graph(row.workflow, row.version)
    if state == TaskState.SUCCEEDED:
        _warn_of_failed(tx, run, graph, index)
    end = (index, TaskState.RUNNING, state)
    end_task(tx, command.at, row, graph, end, command.reason or reason)
    return True


def _warn_of_failed(tx: RunTransaction, run: str, graph: Graph, index: int) -> None:
    """Replaces an earlier warning, because its elements may have been repaired since."""
    if graph.tasks[index].batch is not None:
        return  # `MarkBatches` has done that.
    withdraw_warning(tx, run, index, TOLERATED)
    if graph.tasks[index].max_failed and (found := read_map(tx, run, index)).failed:
        failed = tx.db.query(
            "SELECT idx FROM element WHERE run = ? AND idx >= ? AND idx < ?"
            " AND state NOT IN ('SUCCEEDED', 'SKIPPED') ORDER BY idx LIMIT ?",
            (run, element_index(index, 0), element_index(index + 1, 0), NAMED_ELEMENTS),
        )
        names = [graph.label(element) for (element,) in failed]
        add_warning(tx, run, describe_tolerated(names, found.failed, found.total), index=index)


def _collect_partial(tx: RunTransaction, command: CollectMap) -> bool:
    """Stores the partial output of a task whose elements have ended, and lets the task continue."""
    run, index = command.run, command.index
    if close_work(tx, run, index, command.opened, "partial") is None:
        return False
    row = read_run(tx, run)
    assert row is not None
    if command.output is not None:
        store_partial(tx, run, index, command.output)
    graph = tx.graph(row.workflow, row.version)
    over = outcome_of_map(tx, command.at, row, graph, index, read_map(tx, run, index))
    if over is not None and command.reason:
        over = over._replace(reason=f"{over.reason}; its cleanup gets nothing: {command.reason}")
    end_map(tx, command.at, row, graph, over)
    return True


def trim_run(tx: RunTransaction, command: TrimRun) -> int | Refusal:
    """Deletes elements with their attempts and results, beginning with the last element."""
    row = read_run(tx, command.run)
    if row is None:
        return Refusal("not-found", f"there is no run {command.run}")
    if row.state not in FINAL_RUN:
        return Refusal("conflict", f"run {command.run} is {row.state}: cancel it first")
    old = list(
        tx.db.query(
            "SELECT run, idx FROM element WHERE run = ? ORDER BY idx DESC LIMIT ?",
            (command.run, command.limit),
        )
    )
    tx.db.executemany("DELETE FROM attempt WHERE run = ? AND task = ?", old)
    tx.db.executemany("DELETE FROM output WHERE run = ? AND task = ?", old)
    tx.db.executemany("DELETE FROM element WHERE run = ? AND idx = ?", old)
    delete_of_elements(tx, old)
    delete_partials(tx, command.run, [index for _, index in old])
    if old:
        tx.emit(ElementsDeleted, at=command.at, keep=False, run=command.run, count=len(old))
    return len(old)


def check_epoch(tx: RunTransaction, epoch: int) -> Refusal | None:
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") == epoch:
        return None
    return Refusal("stale-epoch", f"epoch {epoch} is over")
