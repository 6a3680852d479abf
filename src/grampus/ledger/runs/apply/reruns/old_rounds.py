"""Decides what a retry repeats under apply versions 1 to 9. These rules must never change."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import element_index, task_index
from grampus.domain.flow.rules import TaskEnd
from grampus.domain.run import RunState, TaskState
from grampus.ledger.apply_versions import EDIT_LOOP_VERSION, PARTIAL_VERSION
from grampus.ledger.runs.apply.calls.open_maps import read_history
from grampus.ledger.runs.apply.calls.rewinding import Cut
from grampus.ledger.runs.apply.expired_inputs import refuse_expired
from grampus.ledger.runs.apply.flow import BY_EDIT, BY_HAND, BY_RULE
from grampus.ledger.runs.apply.reruns.rounds import Round, refuse_empty_round
from grampus.ledger.runs.apply.rows.run_rows import RunRow
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal, RetryRun
from grampus.ledger.runs.graph import Graph

_ELEMENT = "SELECT 1 FROM element WHERE run = ? AND idx = ?"


def plan_old_round(
    tx: RunTransaction, command: RetryRun, row: RunRow, graph: Graph, deleted: Refusal | None
) -> Round | Refusal:
    """`deleted` is the answer if the run's workflow is gone. An unknown task comes before it."""
    named = command.task
    if graph.is_dynamic:
        command = replace(command, task="")
    element = _named_element(tx, command, graph)
    if element is not None:
        command = replace(command, task=graph.task(element).name)
    if command.task and command.task not in graph.index:
        return Refusal("not-found", f"run {row.id} has no task {command.task}")
    if deleted is not None:
        return deleted
    cut = _find_cut(tx, row, graph, named) if graph.is_dynamic else None
    if isinstance(cut, Refusal):
        return cut
    reset, elements = _tasks_of_round(tx, command, row, graph), []
    if not reset and (refusal := refuse_empty_round(tx, row, graph)):
        return refusal
    if element is not None:
        command, elements = replace(command, task=""), [element]
    if refusal := refuse_expired(tx, row.id, graph, reset, elements):
        return refusal
    return Round(reset, _renewed_tasks(tx, command, row, graph, reset), elements, cut, {})


def _named_element(tx: RunTransaction, command: RetryRun, graph: Graph) -> int | None:
    """Returns the element of a `map` that the command names, such as `fit.3`, or None."""
    index = graph.find(command.task) if tx.version >= EDIT_LOOP_VERSION else None
    if index is None or index == task_index(index):
        return None
    sql = "SELECT total FROM map WHERE run = ? AND idx = ?"
    total = tx.db.value(sql, (command.run, task_index(index))) or 0
    return index if index < element_index(task_index(index), total) else None


def _tasks_of_round(
    tx: RunTransaction, command: RetryRun, row: RunRow, graph: Graph
) -> dict[int, TaskState]:
    """Returns the tasks to reset with their states, by index in ascending order."""
    if row.ruled and not graph.is_dynamic:
        return _tasks_by_rule(tx, command, row, graph)
    again: set[int] = set(graph.index.values()) if graph.is_dynamic else set()
    if command.task:
        root = graph.index[command.task]
        again = {root, *graph.all_downstream([root])}
    return {
        index: TaskState(state)
        for index, state in tx.db.query(
            "SELECT idx, state FROM task_run WHERE run = ? ORDER BY idx", (row.id,)
        )
        if state != TaskState.SUCCEEDED or index in again
    }


def _tasks_by_rule(
    tx: RunTransaction, command: RetryRun, row: RunRow, graph: Graph
) -> dict[int, TaskState]:
    """Returns the same as `_tasks_of_round`, for a ruled run."""
    rows = list(
        tx.db.query(
            "SELECT state, started IS NOT NULL, mark FROM task_run WHERE run = ? ORDER BY idx",
            (row.id,),
        )
    )
    ends = [TaskEnd(TaskState(state), bool(started)) for state, started, _ in rows]
    again = graph.rules.next_round(
        ends,
        lambda index: rows[index][2] == BY_RULE,
        [graph.index[command.task]] if command.task else [],
        by_hand={index for index, row in enumerate(rows) if row[2] in (BY_HAND, BY_EDIT)},
        edited={index for index, row in enumerate(rows) if row[2] == BY_EDIT},
    )
    return {index: ends[index].state for index in sorted(again)}


def _renewed_tasks(
    tx: RunTransaction, command: RetryRun, row: RunRow, graph: Graph, reset: dict[int, TaskState]
) -> set[int]:
    """Returns the tasks with elements, a sub-run or checkpoints that run again completely, and not
    only their failed parts. These are the task that the command names, and tasks that have an
    upstream task which runs again or whose state a user has set, or a cleanup task that has
    started."""
    if not graph.maps and not graph.starts and not graph.booked:
        return set()
    edited = "SELECT idx FROM task_run WHERE run = ? AND mark = ? ORDER BY idx"
    changed = {*reset, *(index for (index,) in tx.db.query(edited, (row.id, BY_EDIT)))}
    named = {command.task}
    if tx.version >= PARTIAL_VERSION and graph.cleaned:
        started = "SELECT idx FROM task_run WHERE run = ? AND started IS NOT NULL"
        named.update(graph.tasks[i].cleanup or "" for (i,) in tx.db.query(started, (row.id,)))
    return {
        index
        for index in (*graph.maps, *graph.starts, *graph.booked)
        if index in reset
        and (graph.tasks[index].name in named or not changed.isdisjoint(graph.upstream[index]))
    }


def _find_cut(tx: RunTransaction, row: RunRow, graph: Graph, named: str) -> Cut | Refusal:
    """`named` is the call to start from, the driver to start over, or "" for the failure."""
    history, driver = read_history(tx, row.id), graph.label(DRIVER)
    if named == driver:
        return Cut(-1)
    start_over = f"--from {driver} to start over"
    if named:
        element = graph.find(named)
        sql = "SELECT end_order FROM call WHERE run = ? AND idx = ?"
        position = tx.db.value(sql, (row.id, element))
        if position is None or tx.db.one(_ELEMENT, (row.id, element)) is None:
            text = f"run {row.id} has no call {named}. Name one that `grampus run show` lists"
            return Refusal("not-found", f"{text}, or use {start_over}")
        if history.cancelled is not None:
            position = min(position, history.cancelled)
        cut = Cut(position, frozenset({element or 0}))
    elif row.state == RunState.SUCCEEDED:
        return Refusal("conflict", f"run {row.id} succeeded. Use --from CALL, or {start_over}")
    else:
        assert history.cut is not None
        cut = Cut(history.cut)
        if later := _first_call(tx, row.id, graph, "c.made_after > ?2", cut):
            unfinished = "c.end_order >= ?2 AND (e.state != 'SUCCEEDED' OR c.made_after > ?2)"
            failed = _first_call(tx, row.id, graph, unfinished, cut)
            return Refusal(
                "conflict",
                f"run {row.id} called {later} after its failure, which may have undone earlier"
                f" work. Use --from {failed} to resume anyway, --from with an earlier call, or"
                f" {start_over}",
            )
    # `keep` replaces a result with a pickle that holds the text of `describe_expired`.
    is_gone = (
        "c.made_after <= ?2 AND c.idx IS NOT ?3 AND (e.idx IS NULL OR e.state = 'SUCCEEDED'"
        " AND NOT EXISTS (SELECT 1 FROM output o WHERE o.run = c.run AND o.task = c.idx"
        " AND (o.data IS NULL OR o.encoding != 'pickle'"
        " OR NOT instr(o.data, CAST(', as its `keep` says.' AS BLOB)))))"
    )
    if gone := _first_call(tx, row.id, graph, is_gone, cut):
        text = f"the result of {gone} is no longer stored. Use --from {gone}, or {start_over}"
        return Refusal("conflict", text)
    return cut


def _first_call(tx: RunTransaction, run: str, graph: Graph, condition: str, cut: Cut) -> str:
    """Returns the name of the first call to end that meets an SQL condition, or ""."""
    found = tx.db.one(
        "SELECT c.idx, ?3 FROM call c LEFT JOIN element e ON e.run = c.run AND e.idx = c.idx"
        f" WHERE c.run = ?1 AND c.idx IS NOT NULL AND {condition} ORDER BY c.end_order LIMIT 1",
        (run, cut.position, min(cut.elements, default=None)),
    )
    return "" if found is None else graph.label(found[0])
