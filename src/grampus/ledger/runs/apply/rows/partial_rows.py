"""Rows of partial outputs: what a task has made although it did not succeed.

Only its cleanup tasks get it, so it is stored only for tasks that have one. The partial output of a
task with `map` is a list of the results and partial outputs of its elements, without gaps.
In a dynamic run, the partial output of a failed call or driver is its exception. So is that of a
Python task in a graph that a bound call has started.
"""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import element_index, partial_index, task_index
from grampus.domain.graph import references_of
from grampus.domain.run import Value
from grampus.domain.workflow import Python, StartWorkflow
from grampus.ledger.runs.apply.rows.callee_rows import is_called
from grampus.ledger.runs.apply.rows.run_rows import RunRow
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.graph import Graph


def keeps_partial(graph: Graph, index: int) -> bool:
    """Returns True if the partial output of a task or element is stored."""
    if graph.is_dynamic:
        return True
    return task_index(index) in graph.cleaned


def passes_exception(graph: Graph, index: int) -> bool:
    """Returns True if, in a called run, the task's partial output is its exception. It can't be if
    a cleanup task reads it."""
    task = graph.task(index)
    if graph.is_dynamic or task.optional or not isinstance(task.action, Python | StartWorkflow):
        return False
    return task_index(index) not in graph.cleaned or not any(
        each.cleanup == task.name and task.name in references_of(each).outputs
        for each in graph.tasks
    )


def keeps_exception(tx: RunTransaction, run: str, graph: Graph, index: int) -> bool:
    return graph.is_dynamic or (is_called(tx, run) and passes_exception(graph, index))


def store_partial(tx: RunTransaction, run: str, index: int, value: Value) -> None:
    tx.db.execute(
        "INSERT OR REPLACE INTO output (run, task, encoding, data, blob, size)"
        " VALUES (?, ?, ?, ?, ?, ?)",
        (run, partial_index(index), value.encoding, value.data, value.blob, value.size),
    )


def delete_partials(tx: RunTransaction, run: str, indexes: Iterable[int]) -> None:
    tx.db.executemany(
        "DELETE FROM output WHERE run = ? AND task = ?",
        [(run, partial_index(index)) for index in indexes],
    )


def copy_partial(tx: RunTransaction, row: RunRow, owner: str, index: int) -> None:
    """Makes what a run would have returned the partial output of the task that has waited for it,
    although the run did not succeed."""
    graph = tx.graph(row.workflow, row.version)
    if graph.workflow.returns is None:
        return
    found = tx.db.one(
        "SELECT o.encoding, o.data, o.blob, o.size FROM output o JOIN task_run t ON t.run = o.run"
        " AND t.idx = o.task WHERE o.run = ? AND o.task = ? AND t.state = 'SUCCEEDED'",
        (row.id, graph.index[graph.workflow.returns]),
    )
    if found is not None:
        store_partial(tx, owner, index, Value(*found))


def copy_exception(tx: RunTransaction, row: RunRow, owner: str, index: int) -> None:
    """Passes the exception of a run to the call that has waited for it."""
    graph = tx.graph(row.workflow, row.version)
    failed = DRIVER if graph.is_dynamic else _first_failure(tx, row.id, graph)
    if failed is None or row.expired or not keeps_exception(tx, row.id, graph, failed):
        return
    found = tx.db.one(
        "SELECT encoding, data, blob, size FROM output WHERE run = ? AND task = ?",
        (row.id, partial_index(failed)),
    )
    if found is not None:
        store_partial(tx, owner, index, Value(*found))


def _first_failure(tx: RunTransaction, run: str, graph: Graph) -> int | None:
    """Returns the task or element that has made a graph fail."""
    sql = "SELECT idx FROM task_run WHERE run = ? AND state IN ('FAILED', 'TIMED_OUT')"
    failed = tx.db.query(f"{sql} ORDER BY ended, idx", (run,))
    first: int | None = next((i for (i,) in failed if not graph.tasks[i].optional), None)
    if first is not None and first in graph.maps:
        sql = "SELECT min(idx) FROM element WHERE run = ? AND idx >= ? AND idx < ?"
        bounds = element_index(first, 0), element_index(first + 1, 0)
        first = tx.db.value(f"{sql} AND state = 'FAILED'", (run, *bounds))
    return first
