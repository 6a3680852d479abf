"""Handlers for commands by which users cancel single tasks of a run or set their states.

After such a command, the run is *ruled*: `flow` decides about its tasks, also in a graph with plain
edges. In such a graph, `task_run.waits` has the same value by both rules, because no task waits for
one that has failed.

The tasks of a QUEUED run are not updated. The states that users have set there take effect when the
run begins.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import FINAL_RUN, FINAL_TASK, RunState, TaskState, Value
from grampus.ledger.runs.apply.datasets.handing_on import warn_if_unwritten
from grampus.ledger.runs.apply.flow import BY_CANCEL, BY_EDIT, BY_HAND, End, Flow, may_start
from grampus.ledger.runs.apply.maps import CANCELLED, halt_map
from grampus.ledger.runs.apply.progress import end_map, finish_run_if_done
from grampus.ledger.runs.apply.rows.partial_rows import delete_partials
from grampus.ledger.runs.apply.rows.run_rows import RunRow, finish_tasks, mark_passing, read_run
from grampus.ledger.runs.apply.runs import cancel_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import CancelRun, Refusal
from grampus.ledger.runs.events import TaskCancelling, TaskFinished
from grampus.ledger.runs.flow_commands import CancelTask, SetTask
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.tasks import implicit_output

#: The states that users can give to a task.
SETTABLE = frozenset({TaskState.SUCCEEDED, TaskState.SKIPPED, TaskState.FAILED})


class _Found(NamedTuple):
    """The task that a command names, and its run."""

    row: RunRow
    graph: Graph
    task: int
    state: TaskState
    mark: str


def _find(tx: RunTransaction, run: str, task: str) -> _Found | Refusal:
    row = read_run(tx, run)
    if row is None:
        return Refusal("not-found", f"there is no run {run}")
    graph = tx.graph(row.workflow, row.version)
    index = graph.index.get(task)
    if index is None:
        return Refusal("not-found", f"run {run} has no task {task}")
    state, mark = tx.db.one(
        "SELECT state, mark FROM task_run WHERE run = ? AND idx = ?", (run, index)
    )
    return _Found(row, graph, index, TaskState(state), mark)


def cancel_task(tx: RunTransaction, command: CancelTask) -> TaskState | Refusal:
    """Cancels a task. A task without live attempts is CANCELLED immediately, otherwise when its
    workers have ended the attempts."""
    found = _find(tx, command.run, command.task)
    if isinstance(found, Refusal):
        return found
    row, graph, task, state, mark = found
    if state == TaskState.CANCELLED:
        return state
    if state in FINAL_TASK:
        return Refusal("conflict", f"{command.task} of run {row.id} is {state} already")
    if state == TaskState.RUNNING and task in graph.starts and task not in graph.maps:
        _cancel_sub_run(tx, command, found)
    elif state == TaskState.RUNNING and (
        task in graph.maps or task in graph.gangs or _has_attempt(tx, row.id, task)
    ):
        is_ending = row.state == RunState.CANCELLING and not may_start(row, graph, task)
        if mark != BY_CANCEL and not is_ending:
            _end_attempts(tx, command, found)
    else:
        _end(
            tx,
            command.at,
            found,
            TaskState.CANCELLED,
            ReasonCode.CANCELLED.text(command.by),
            BY_CANCEL,
        )
    after = tx.db.value("SELECT state FROM task_run WHERE run = ? AND idx = ?", (row.id, task))
    return TaskState(after)


def _has_attempt(tx: RunTransaction, run: str, task: int) -> bool:
    live = "SELECT 1 FROM attempt WHERE run = ? AND task = ? AND ended IS NULL"
    return tx.db.one(live, (run, task)) is not None


def _cancel_sub_run(tx: RunTransaction, command: CancelTask, found: _Found) -> None:
    """Cancels the run that a task has started. The end of that run ends the task."""
    _make_ruled(tx, found.row)
    child = tx.db.value(
        "SELECT child FROM sub_run WHERE run = ? AND idx = ?", (found.row.id, found.task)
    )
    cancel_run(tx, CancelRun(command.at, child, command.by))


def _end_attempts(tx: RunTransaction, command: CancelTask, found: _Found) -> None:
    """Makes the workers end the attempt of a task, or the attempts of its elements."""
    row, task = _make_ruled(tx, found.row), found.task
    tx.db.execute(
        "UPDATE task_run SET mark = ?, reason = ? WHERE run = ? AND idx = ?",
        (BY_CANCEL, ReasonCode.CANCELLED.text(command.by), row.id, task),
    )
    tx.emit(TaskCancelling, at=command.at, run=row.id, task=command.task, index=task, by=command.by)
    if task in found.graph.starts:
        mark_passing(tx, row)
    if task in found.graph.maps:
        over = halt_map(tx, command.at, row, found.graph, task, CANCELLED)
        end_map(tx, command.at, row, found.graph, over)


def set_task(tx: RunTransaction, command: SetTask) -> TaskState | Refusal:
    """Sets the state of a task that has not started, or of any task of a finished run."""
    found = _find(tx, command.run, command.task)
    if isinstance(found, Refusal):
        return found
    row, index, state = found.row, found.task, found.state
    if (
        found.mark in (BY_HAND, BY_EDIT)
        and state == command.state
        and command.output in (None, _read_output(tx, row.id, index))
    ):
        return state  # The request is a repetition.
    refusal = _refuse_state(command, found)
    if refusal is not None:
        return refusal
    reason = f"set by {command.by}"
    if command.state == TaskState.SUCCEEDED and state != TaskState.SUCCEEDED:
        warn_if_unwritten(tx, row.id, found.graph, index)
    if row.state not in FINAL_RUN:
        _store_output(tx, found, command)
        _end(tx, command.at, found, command.state, reason, BY_HAND)
        return command.state
    _store_output(tx, found, command)
    tx.db.execute(
        "UPDATE task_run SET state = ?, reason = ?, mark = ?, failures = 0,"
        " ended = coalesce(ended, ?)"
        " WHERE run = ? AND idx = ?",
        (command.state, reason, BY_EDIT, command.at, row.id, index),
    )
    tx.db.execute("UPDATE run SET ruled = 1, edits = edits + 1 WHERE id = ?", (row.id,))
    tx.emit(
        TaskFinished, at=command.at, run=row.id, task=command.task, index=index,
        state=command.state, reason=reason,
    )  # fmt: skip
    return command.state


def _refuse_state(command: SetTask, found: _Found) -> Refusal | None:
    """Returns why the state of the task cannot be set, or None."""
    row, task = found.row, command.task
    text = ""
    if command.state not in SETTABLE:
        text = f"a task is set to SUCCEEDED, SKIPPED or FAILED, not to {command.state}"
    elif command.output is not None and command.state != TaskState.SUCCEEDED:
        text = f"only a task that SUCCEEDED has a value, not one that is {command.state}"
    elif row.state == RunState.CANCELLED:
        text = f"run {row.id} was cancelled, and is not run again: start a new run"
    elif found.state == TaskState.RUNNING:
        text = f"{task} is RUNNING: grampus run cancel {row.id} {task} first"
    elif found.state in FINAL_TASK and row.state not in FINAL_RUN:
        text = f"{task} is {found.state}, and can be set again when run {row.id} has ended"
    return Refusal("conflict", text) if text else None


def _end(
    tx: RunTransaction, at: int, found: _Found, state: TaskState, reason: str, mark: str
) -> None:
    """Ends a task without a live attempt, and updates the tasks that depend on it."""
    row = _make_ruled(tx, found.row)
    end: End = (found.task, found.state, state)
    if row.state == RunState.QUEUED:
        finish_tasks(tx, at, row, found.graph, [end], reason)
        tx.db.execute(
            "UPDATE task_run SET mark = ? WHERE run = ? AND idx = ?", (mark, row.id, found.task)
        )
        return
    flow = Flow(tx, at, row, found.graph)
    flow.end([end], reason, mark=mark if mark == BY_HAND else "")
    finish_run_if_done(tx, at, flow.settle())


def _make_ruled(tx: RunTransaction, row: RunRow) -> RunRow:
    if not row.ruled:
        tx.db.execute("UPDATE run SET ruled = 1 WHERE id = ?", (row.id,))
    return row._replace(ruled=True)


def _store_output(tx: RunTransaction, found: _Found, command: SetTask) -> None:
    """Stores the output of a task whose state is set. Without a value, the task keeps its output;
    if it has none, the tasks downstream of it get None."""
    run, index, value = found.row.id, found.task, command.output
    if command.state != TaskState.SUCCEEDED:
        tx.db.execute("DELETE FROM output WHERE run = ? AND task = ?", (run, index))
    elif value is None and implicit_output(found.graph, index) is None:
        tx.db.execute(
            "INSERT OR IGNORE INTO output (run, task, encoding, data, blob, size)"
            " VALUES (?, ?, 'json', ?, NULL, 4)",
            (run, index, b"null"),
        )
    if value is not None:
        delete_partials(tx, run, [index])
        tx.db.execute(
            "INSERT OR REPLACE INTO output (run, task, encoding, data, blob, size)"
            " VALUES (?, ?, ?, ?, ?, ?)",
            (run, index, value.encoding, value.data, value.blob, value.size),
        )


def _read_output(tx: RunTransaction, run: str, index: int) -> Value | None:
    row = tx.db.one(
        "SELECT encoding, data, blob, size FROM output WHERE run = ? AND task = ?", (run, index)
    )
    return None if row is None else Value(*row)


def take_cancel(tx: RunTransaction, run: str, index: int) -> str | None:
    """Returns the reason if a user has cancelled a task whose attempt has now ended, or None.
    Removes the mark of the cancellation."""
    found = tx.db.one(
        "UPDATE task_run SET mark = '' WHERE run = ? AND idx = ? AND mark = ? RETURNING reason",
        (run, index, BY_CANCEL),
    )
    return None if found is None else str(found[0])
