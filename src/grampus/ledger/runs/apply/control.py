"""Handlers that pause, resume, retry and expire runs, and declare attempts lost.

A paused run starts no attempts. Its live attempts continue, tasks become READY and wait, and retry
delays and the timeout of the run continue. A new round keeps the tasks that succeeded and sets all
others to WAITING; attempt numbers are never used twice. A cancelled run cannot be retried.

The ledger does not contain which workers are connected. So the API checks that before it proposes
`DeclareLost`, and refuses the request while the worker is connected. The command names the attempt
that was checked, and applies to exactly this attempt, if it is not finished.
"""

from __future__ import annotations

from grampus.domain.flow.elements import element_index, task_index
from grampus.domain.flow.rules import TaskEnd
from grampus.domain.reruns.dags import setups_and_teardowns, with_task_names
from grampus.domain.reruns.plan import describe_cancelled
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import FINAL_RUN, AttemptState, RunState, TaskState
from grampus.domain.scalars.duration import format_duration
from grampus.ledger.apply_versions import (
    EDIT_LOOP_VERSION,
    FLOW_VERSION,
    PARTIAL_VERSION,
    RERUN_VERSION,
)
from grampus.ledger.runs.apply.attempts import report_attempt
from grampus.ledger.runs.apply.calls.rewinding import find_cut, rewind
from grampus.ledger.runs.apply.expired_inputs import refuse_expired
from grampus.ledger.runs.apply.flow import BY_EDIT, BY_HAND, BY_RULE
from grampus.ledger.runs.apply.maps import forget_elements
from grampus.ledger.runs.apply.progress import check_queue, finish_run_if_done, start_run
from grampus.ledger.runs.apply.reruns.planning import Rerun, plan_rerun
from grampus.ledger.runs.apply.rows.booking_rows import reset_restarts
from grampus.ledger.runs.apply.rows.partial_rows import delete_partials
from grampus.ledger.runs.apply.rows.rerun_rows import link_child, read_children, unlink_children
from grampus.ledger.runs.apply.rows.run_rows import (
    RunRow,
    announce_ready_tasks,
    mark_passing,
    read_run,
    set_run_state,
    table_of,
)
from grampus.ledger.runs.apply.runs import cancel_oldest, end_unstarted_tasks
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import (
    DeclareLost,
    ExpireRun,
    PauseRun,
    Refusal,
    ReportAttempt,
    ResumeRun,
    RetryRun,
)
from grampus.ledger.runs.events import RunCancelling, RunPaused, RunResumed, RunRetried, TaskReset
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.transitions import run_step, task_step


def pause_run(tx: RunTransaction, command: PauseRun) -> RunState | Refusal:
    """Pauses a RUNNING run."""
    row = read_run(tx, command.run)
    if row is None:
        return _not_found(command.run)
    if row.state == RunState.PAUSED:
        return row.state
    if row.state != RunState.RUNNING:
        return Refusal("conflict", f"run {row.id} is {row.state}: only a RUNNING run is paused")
    set_run_state(tx, row, RunState.PAUSED, reason=f"paused by {command.by}")
    tx.emit(RunPaused, at=command.at, run=row.id, by=command.by)
    mark_passing(tx, row)
    return RunState.PAUSED


def resume_run(tx: RunTransaction, command: ResumeRun) -> RunState | Refusal:
    """Resumes a PAUSED run. It emits `task.ready` for every task that can start, because the
    scheduler removed them from its queue when the run was paused."""
    row = read_run(tx, command.run)
    if row is None:
        return _not_found(command.run)
    if row.state == RunState.RUNNING:
        return row.state
    if row.state != RunState.PAUSED:
        return Refusal("conflict", f"run {row.id} is {row.state}: only a PAUSED run is resumed")
    row = set_run_state(tx, row, RunState.RUNNING)
    tx.emit(RunResumed, at=command.at, run=row.id, by=command.by)
    mark_passing(tx, row)
    graph = tx.graph(row.workflow, row.version)
    announce_ready_tasks(tx, command.at, row, graph)
    return RunState.RUNNING


def retry_run(
    tx: RunTransaction, command: RetryRun, *, trial: bool = False, owned: bool = False
) -> tuple[int, list[str]] | Refusal:
    """Starts a new round with every task that did not succeed; with `command.task`, also with that
    task and all tasks downstream of it.

    So every round can end as SUCCEEDED, and no task waits for one that cannot succeed. The workflow
    of a `trial` need not be published, and a trial cancels no other run. A run that is `owned` by
    another run cancels none either: it waits in the queue, whatever the overlap policy is."""
    row = read_run(tx, command.run)
    if row is None:
        return _not_found(command.run)
    graph = tx.graph(row.workflow, row.version)
    selection = Selection((command.task,) if command.task else ())
    heads = list(selection.names)
    if tx.version >= RERUN_VERSION:
        selection = Selection(Selection.parse(command.task).names, unfinished=True)
        selection = with_task_names(selection, graph.tasks)
        heads = selection.heads()
    named = {} if graph.is_dynamic else {x: _named_element(tx, row.id, graph, x) for x in heads}
    tasks = [name for name, element in named.items() if element is None]
    elements = [element for element in named.values() if element is not None]
    refusal = _may_run_again(tx, row, graph, tasks)
    if refusal is None and not trial:
        refusal = _check_not_deleted(tx, row)
    if refusal is not None:
        return refusal
    cut = find_cut(tx, row, graph, heads) if graph.is_dynamic else None
    if isinstance(cut, Refusal):
        return cut
    roots = {*(graph.index[name] for name in tasks), *map(task_index, elements)}
    reset = _tasks_of_round(tx, roots, row, graph)
    if not reset and (refusal := _refuse_empty_round(tx, row, graph)):
        return refusal
    if refusal := refuse_expired(tx, row.id, graph, reset, elements):
        return refusal
    children = _selected_children(tx, row.id, graph, selection)
    if isinstance(children, Refusal):
        return children
    waiting = check_queue(tx, row.workflow, planned_tick(tx, row.id))
    if trial or owned:
        waiting = waiting._replace(refusal="", cancel_oldest=False)
    if waiting.refusal:
        return Refusal("conflict", waiting.refusal)
    cleared, setups = reset, _setups_of_round(tx, row.id, graph, reset)
    reset = dict(sorted((cleared | setups).items()))
    number = _begin_round(tx, command, row, reset, waiting.reason)
    tx.emit(
        RunRetried, at=command.at, run=row.id, by=command.by, round=number,
        workflow=row.workflow, version=row.version, priority=row.priority,
    )  # fmt: skip
    for element in elements:
        # A success counts only from the map's round `since` on, so this element runs again.
        tx.db.execute("UPDATE element SET round = -1 WHERE run = ? AND idx = ?", (row.id, element))
        _leave_sub_run(tx, row.id, element)
    names = [graph.tasks[index].name for index in reset]
    if cut is not None:
        names = rewind(tx, row.id, graph, cut)
    renewed = _renewed_tasks(tx, tasks, row, graph, cleared).union(setups)
    _reset_tasks(tx, command.at, row.id, graph, reset)
    reset_restarts(tx, command.at, row.id, sorted(graph.booked.intersection(reset)), renewed)
    for index in graph.maps:
        if index in renewed:
            forget_elements(tx, row.id, index, number)
    _leave_sub_runs(tx, row.id, [index for index in graph.starts if index in renewed])
    for index, (child, inside) in children.items():
        link_child(tx.db, row.id, index, child, inside)
    if not waiting.reason:
        row = read_run(tx, row.id)
        assert row is not None
        start_run(tx, command.at, row)
    elif waiting.cancel_oldest:
        cancel_oldest(tx, command.at, row.workflow, row.id)
    return number, names


def _selected_children(
    tx: RunTransaction, run: str, graph: Graph, selection: Selection
) -> dict[int, tuple[str, Selection]] | Refusal:
    """Returns the sub-runs that paths such as `etl/load` lead into, each with its own selection."""
    if tx.version < RERUN_VERSION or "/" not in selection.text():
        return {}
    plan = plan_rerun(tx.db, Rerun(run, graph, graph, selection, in_place=True))
    if plan.obstacle is not None:
        return Refusal("conflict", plan.obstacle.message())
    return {
        index: (child, inside)
        for step in plan.steps
        if step.action == "continue" and step.earlier is not None
        for index, child in read_children(tx.db, run, step.earlier).items()
        if (inside := selection.inside(graph.label(index))) is not None and inside.names
    }


def _named_element(tx: RunTransaction, run: str, graph: Graph, name: str) -> int | None:
    """Returns the element of a `map` with a name such as `fit.3`, or None."""
    index = graph.find(name) if tx.version >= EDIT_LOOP_VERSION else None
    if index is None or index == task_index(index):
        return None
    sql = "SELECT total FROM map WHERE run = ? AND idx = ?"
    total = tx.db.value(sql, (run, task_index(index))) or 0
    return index if index < element_index(task_index(index), total) else None


def planned_tick(tx: RunTransaction, run: str) -> int | None:
    """Returns the planned tick to which a run belongs, or None."""
    if tx.version < FLOW_VERSION:
        return None
    tick: int | None = tx.db.value("SELECT tick FROM run_tick WHERE run = ?", (run,))
    return tick


def _may_run_again(
    tx: RunTransaction, row: RunRow, graph: Graph, tasks: list[str]
) -> Refusal | None:
    """Returns why a new round is refused, or None if it is possible."""
    if row.state == RunState.CANCELLED:
        text = f"run {row.id} was cancelled, and is not run again: start a new run"
        return Refusal(
            "conflict", describe_cancelled(row.id) if tx.version >= RERUN_VERSION else text
        )
    if row.state not in FINAL_RUN:
        return Refusal("conflict", f"run {row.id} is {row.state}: only a finished run is retried")
    for name in tasks:
        if name not in graph.index:
            return Refusal("not-found", f"run {row.id} has no task {name}")
    return None


def _check_not_deleted(tx: RunTransaction, row: RunRow) -> Refusal | None:
    there = tx.db.one("SELECT deleted FROM workflow WHERE name = ?", (row.workflow,))
    if there is None or there[0]:
        return Refusal("conflict", f"workflow {row.workflow} was deleted: apply it first")
    return None


def _refuse_empty_round(tx: RunTransaction, row: RunRow, graph: Graph) -> Refusal | None:
    """Returns why a round without tasks is refused. It is allowed if users have set the states of
    all tasks that had failed: then the run succeeds."""
    failed = "SELECT idx FROM task_run WHERE run = ? AND state = 'FAILED' ORDER BY idx"
    for (index,) in tx.db.query(failed, (row.id,)) if row.ruled else ():
        if graph.rules.breaks(index, TaskState.FAILED):
            name = graph.tasks[index].name
            text = f"a user has set {name} to FAILED: to run it again, say --from {name}"
            return Refusal("conflict", text)
    if row.ruled and row.state == RunState.FAILED:
        return None
    if tx.version >= EDIT_LOOP_VERSION and (element := tx.db.value(
        "SELECT min(idx) FROM element WHERE run = ? AND state IN ('FAILED', 'TIMED_OUT')", (row.id,)
    )):  # fmt: skip
        name = graph.label(element)
        text = f"run {row.id} succeeded although {name} failed. To rerun it, add --from {name}"
        return Refusal("conflict", text)
    text = f"every task of run {row.id} succeeded: say from which task on, as --from TASK"
    return Refusal("conflict", text)


def _tasks_of_round(
    tx: RunTransaction, roots: set[int], row: RunRow, graph: Graph
) -> dict[int, TaskState]:
    """Returns the tasks to reset with their states, by index in ascending order."""
    if row.ruled and not graph.is_dynamic:
        return _tasks_by_rule(tx, roots, row, graph)
    again: set[int] = set(graph.index.values()) if graph.is_dynamic else set()
    if roots:
        again = {*roots, *graph.all_downstream(sorted(roots))}
    return {
        index: TaskState(state)
        for index, state in tx.db.query(
            "SELECT idx, state FROM task_run WHERE run = ? ORDER BY idx", (row.id,)
        )
        if state != TaskState.SUCCEEDED or index in again
    }


def _tasks_by_rule(
    tx: RunTransaction, roots: set[int], row: RunRow, graph: Graph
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
        roots,
        by_hand={index for index, row in enumerate(rows) if row[2] in (BY_HAND, BY_EDIT)},
        edited={index for index, row in enumerate(rows) if row[2] == BY_EDIT},
    )
    return {index: ends[index].state for index in sorted(again)}


def _setups_of_round(
    tx: RunTransaction, run: str, graph: Graph, reset: dict[int, TaskState]
) -> dict[int, TaskState]:
    """Returns the setup and teardown tasks that Airflow clears together with `reset`."""
    if tx.version < RERUN_VERSION or not graph.is_airflow:
        return {}
    needed = setups_and_teardowns(graph.tasks, reset)
    sql = "SELECT idx, state FROM task_run WHERE run = ? AND mark NOT IN (?, ?) ORDER BY idx"
    rows = tx.db.query(sql, (run, BY_HAND, BY_EDIT))
    return {index: TaskState(state) for index, state in rows if index in needed}


def _begin_round(
    tx: RunTransaction, command: RetryRun, row: RunRow, reset: dict[int, TaskState], reason: str
) -> int:
    """Updates the row of the run. Returns the number of the round."""
    number: int = tx.db.value(
        "UPDATE run SET state = ?, reason = ?, started = NULL, ended = NULL, remaining = ?,"
        " failed = 0, round = round + 1, expires = NULL, expired = 0 WHERE id = ?"
        " RETURNING round",
        (run_step(row.state, RunState.QUEUED), reason, len(reset), row.id),
    )
    return number


def _reset_tasks(
    tx: RunTransaction, at: int, run: str, graph: Graph, reset: dict[int, TaskState]
) -> None:
    """Sets the tasks to WAITING, and computes `waits` again: upstream tasks that are reset count as
    not succeeded. States that users have set take effect when the round begins."""
    for before in reset.values():
        task_step(before, TaskState.WAITING)
    waited_for = {*reset, *_set_by_hand(tx, run)}
    tx.db.executemany(
        "UPDATE task_run SET state = 'WAITING', reason = '', failures = 0, lost = 0, waits = ?,"
        " due = NULL, started = NULL, ended = NULL WHERE run = ? AND idx = ?",
        [(sum(up in waited_for for up in graph.upstream[index]), run, index) for index in reset],
    )
    tx.db.executemany(
        "DELETE FROM output WHERE run = ? AND task = ?", [(run, index) for index in reset]
    )
    delete_partials(tx, run, sorted(graph.cleaned.intersection(reset)))
    if tx.version >= FLOW_VERSION:
        tx.db.execute(
            "UPDATE task_run SET mark = '' WHERE run = ? AND state = 'WAITING' AND mark != ''",
            (run,),
        )
    for index in reset:
        tx.emit(TaskReset, at=at, run=run, task=graph.tasks[index].name, index=index)


def _renewed_tasks(
    tx: RunTransaction, tasks: list[str], row: RunRow, graph: Graph, reset: dict[int, TaskState]
) -> set[int]:
    """Returns the tasks with elements, a sub-run or checkpoints that run again completely, and not
    only their failed parts. These are the selected `tasks`, and tasks that have an
    upstream task which runs again or whose state a user has set, or a cleanup task that has
    started."""
    if not graph.maps and not graph.starts and not graph.booked:
        return set()
    edited = "SELECT idx FROM task_run WHERE run = ? AND mark = ? ORDER BY idx"
    changed = {*reset, *(index for (index,) in tx.db.query(edited, (row.id, BY_EDIT)))}
    named = set(tasks)
    if tx.version >= PARTIAL_VERSION and graph.cleaned:
        started = "SELECT idx FROM task_run WHERE run = ? AND started IS NOT NULL"
        named.update(graph.tasks[i].cleanup or "" for (i,) in tx.db.query(started, (row.id,)))
    return {
        index
        for index in (*graph.maps, *graph.starts, *graph.booked)
        if index in reset
        and (graph.tasks[index].name in named or not changed.isdisjoint(graph.upstream[index]))
    }


def _leave_sub_run(tx: RunTransaction, run: str, element: int) -> None:
    tx.db.execute("DELETE FROM sub_run WHERE run = ? AND idx = ?", (run, element))
    unlink_children(tx, run, element)


def _leave_sub_runs(tx: RunTransaction, run: str, left: list[int]) -> None:
    """Removes the link from these tasks to their sub-runs, so that they start new ones."""
    tx.db.executemany(
        "DELETE FROM sub_run WHERE run = ? AND (idx = ? OR (idx >= ? AND idx < ?))",
        [(run, i, element_index(i, 0), element_index(i + 1, 0)) for i in left],
    )
    for index in left:
        unlink_children(tx, run, index)


def _set_by_hand(tx: RunTransaction, run: str) -> list[int]:
    """Returns the tasks whose states users have set, and marks that the run has applied them."""
    if tx.version < FLOW_VERSION:
        return []
    rows = tx.db.query(
        "UPDATE task_run SET mark = ? WHERE run = ? AND mark IN (?, ?) RETURNING idx",
        (BY_HAND, run, BY_HAND, BY_EDIT),
    )
    return sorted(index for (index,) in rows)


def expire_run(tx: RunTransaction, command: ExpireRun) -> RunState | Refusal:
    """Cancels a run whose timeout has passed. The run ends as FAILED after its last attempt has
    ended."""
    db = tx.db
    if db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    row = read_run(tx, command.run)
    if row is None or row.state not in (RunState.RUNNING, RunState.PAUSED):
        return Refusal("not-active", f"run {command.run} is not running")
    expires = db.value("SELECT expires FROM run WHERE id = ?", (command.run,))
    if expires is None or command.at < expires:
        return Refusal("not-due", f"run {command.run} has time left")
    graph = tx.graph(row.workflow, row.version)
    limit = format_duration(graph.workflow.timeout or 0)
    reason, was_paused = f"timed out after {limit}", row.state == RunState.PAUSED
    row = set_run_state(tx, row, RunState.CANCELLING, reason=reason)
    db.execute("UPDATE run SET expired = 1 WHERE id = ?", (row.id,))
    row = row._replace(expired=True)
    tx.emit(RunCancelling, at=command.at, run=row.id, by=f"its timeout of {limit}")
    mark_passing(tx, row)
    row = end_unstarted_tasks(tx, command.at, row, f"the run {reason}", was_paused=was_paused)
    finish_run_if_done(tx, command.at, row)
    return RunState.FAILED if row.remaining == 0 else RunState.CANCELLING


def declare_lost(tx: RunTransaction, command: DeclareLost) -> TaskState | Refusal:
    """Declares an attempt LOST. Its task is READY again, or FAILED if it was lost more often than
    `max_lost` allows."""
    row = read_run(tx, command.run)
    if row is None:
        return _not_found(command.run)
    graph = tx.graph(row.workflow, row.version)
    index = graph.find(command.task)
    if index is None:
        return Refusal("not-found", f"run {row.id} has no task {command.task}")
    live = tx.db.one(
        "SELECT session, n FROM attempt WHERE run = ? AND task = ? AND attempt = ?"
        " AND ended IS NULL",
        (row.id, index, command.attempt),
    )
    if live is None:
        text = f"attempt {command.attempt} of {command.task} is over, or has not begun"
        return Refusal("conflict", text)
    session, n = live
    error = f"declared lost by {command.by}"
    report_attempt(
        tx,
        ReportAttempt(
            command.at, session, n, AttemptState.LOST, command.at, None, error, (), None, 0, 0
        ),
    )
    index = task_index(index) if graph.is_member(index) else index
    sql = f"SELECT state FROM {table_of(index)} WHERE run = ? AND idx = ?"
    return TaskState(tx.db.value(sql, (row.id, index)))


def _not_found(run: str) -> Refusal:
    return Refusal("not-found", f"there is no run {run}")
