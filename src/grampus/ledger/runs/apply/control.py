"""Handlers that pause, resume, retry and expire runs, and declare attempts lost.

A paused run starts no attempts. Its live attempts continue, tasks become READY and wait, and retry
delays and the timeout of the run continue. A new round keeps the tasks that succeeded and sets all
others to WAITING; attempt numbers are never used twice. A cancelled run cannot be retried.

The ledger does not contain which workers are connected. So the API checks that before it proposes
`DeclareLost`, and refuses the request while the worker is connected. The command names the attempt
that was checked, and applies to exactly this attempt, if it is not finished.
"""

from __future__ import annotations

from msgspec import UNSET

from grampus.domain.flow.elements import task_index
from grampus.domain.reruns.plan import describe_cancelled
from grampus.domain.run import FINAL_RUN, AttemptState, RunState, TaskState
from grampus.domain.scalars.duration import format_duration
from grampus.ledger.runs.apply.attempts import report_attempt
from grampus.ledger.runs.apply.calls.rewinding import rewind
from grampus.ledger.runs.apply.datasets.handing_on import forget_left, order_earlier_run
from grampus.ledger.runs.apply.datasets.publishing import restart_drafts
from grampus.ledger.runs.apply.datasets.trial_effects import record_retry
from grampus.ledger.runs.apply.flow import BY_EDIT, BY_HAND
from grampus.ledger.runs.apply.maps import forget_elements
from grampus.ledger.runs.apply.progress import check_queue, finish_run_if_done, start_run
from grampus.ledger.runs.apply.reruns.mapped_groups import forget_dependent_elements
from grampus.ledger.runs.apply.reruns.rounds import plan_round
from grampus.ledger.runs.apply.rows.booking_rows import reset_restarts
from grampus.ledger.runs.apply.rows.held_rows import end_hold_of, restart_timeout
from grampus.ledger.runs.apply.rows.partial_rows import delete_partials
from grampus.ledger.runs.apply.rows.paused_rows import forget_paused
from grampus.ledger.runs.apply.rows.rerun_rows import link_child, unlink_children
from grampus.ledger.runs.apply.rows.run_rows import (
    RunRow,
    announce_ready_tasks,
    mark_passing,
    read_run,
    set_run_state,
    table_of,
)
from grampus.ledger.runs.apply.rows.task_ranges import IN_RANGE, ranges_of
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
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
from grampus.ledger.runs.dataset_flow.drafts import find_atomic
from grampus.ledger.runs.dataset_flow.ordering import graph_of_run, read_ordering
from grampus.ledger.runs.events import RunCancelling, RunPaused, RunResumed, RunRetried, TaskReset
from grampus.ledger.runs.former_names import present_name
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.later_runs import describe_later_run, why_superseded
from grampus.ledger.runs.transitions import run_step, task_step


def pause_run(tx: RunTransaction, command: PauseRun) -> RunState | Refusal:
    """Pauses a RUNNING run."""
    row = read_run(tx, command.run)
    if row is None:
        return _not_found(command.run)
    if row.state == RunState.PAUSED:
        forget_paused(tx, row.id)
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
    end_hold_of(tx, row.id)
    forget_paused(tx, row.id)
    expires = restart_timeout(tx, command.at, row)
    tx.emit(RunResumed, at=command.at, run=row.id, by=command.by, expires=expires or UNSET)
    mark_passing(tx, row)
    graph = tx.graph(row.workflow, row.version)
    announce_ready_tasks(tx, command.at, row, graph)
    return RunState.RUNNING


def retry_run(
    tx: RunTransaction, command: RetryRun, *, trial: bool = False, owned: bool = False
) -> tuple[int, list[str]] | Refusal:
    """Starts a new round with every task that did not succeed; with `command.task`, also with the
    selected tasks and everything downstream of them.

    So every round can end as SUCCEEDED, and no task waits for one that cannot succeed. The workflow
    of a `trial` need not be published, and a trial cancels no other run. A run that is `owned` by
    another run cancels none either: it waits in the queue, whatever the overlap policy is."""
    row = read_run(tx, command.run)
    if row is None:
        return _not_found(command.run)
    graph = tx.graph(row.workflow, row.version)
    if refusal := _may_run_again(row, command.task):
        return refusal
    if not owned and (refusal := _refuse_part_of_atomic(tx, row.id, graph)):
        return refusal
    if why := why_superseded(tx.db, row.id, graph):
        return Refusal("conflict", why)
    deleted = None if trial else _check_not_deleted(tx, row)
    planned = deleted or plan_round(tx, row, graph, command.task)
    if isinstance(planned, Refusal):
        return planned
    reset, renewed, elements, cut, children, keeps_drafts = planned
    waiting = check_queue(tx, row.workflow, planned_tick(tx, row.id))
    if trial or owned:
        waiting = waiting._replace(refusal="", cancel_oldest=False)
    if waiting.refusal:
        return Refusal("conflict", waiting.refusal)
    if warning := describe_later_run(tx.db, row.id):
        add_warning(tx, row.id, warning, counts=False)
    number = _begin_round(tx, command, row, reset, waiting.reason)
    record_retry(tx, row.id, command.by, owned)
    tx.emit(
        RunRetried, at=command.at, run=row.id, by=command.by, round=number,
        workflow=row.workflow, version=row.version, priority=row.priority,
    )  # fmt: skip
    order_earlier_run(tx, row.id, graph)
    if graph.workflow.atomic and not keeps_drafts:
        restart_drafts(tx, command.at, row.id)
    for element in elements:
        # A success counts only from the map's round `since` on, so this element runs again.
        tx.db.execute("UPDATE element SET round = -1 WHERE run = ? AND idx = ?", (row.id, element))
        _leave_sub_run(tx, row.id, element)
    names = [graph.tasks[index].name for index in reset]
    if cut is not None:
        names = rewind(tx, row.id, graph, cut)
    _reset_tasks(tx, command.at, row.id, graph_of_run(tx.db, graph, row.id), reset)
    if graph.has_datasets or graph.starts:
        forget_left(tx, row.id, renewed if cut is None else cut.elements)
    reset_restarts(tx, command.at, row.id, sorted(graph.booked.intersection(reset)), renewed)
    for index in graph.maps:
        if index in renewed:
            forget_elements(tx, row.id, index, number)
    forget_dependent_elements(tx.db, row.id, graph, reset, reset.keys() - renewed)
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


def planned_tick(tx: RunTransaction, run: str) -> int | None:
    """Returns the planned tick to which a run belongs, or None."""
    tick: int | None = tx.db.value("SELECT tick FROM run_tick WHERE run = ?", (run,))
    return tick


def _may_run_again(row: RunRow, selected: str) -> Refusal | None:
    """Returns why a new round is refused, or None if it is possible."""
    if row.state == RunState.CANCELLED:
        return Refusal("conflict", describe_cancelled(row.id, selected))
    if row.state not in FINAL_RUN:
        return Refusal("conflict", f"run {row.id} is {row.state}: only a finished run is retried")
    return None


def _refuse_part_of_atomic(tx: RunTransaction, run: str, graph: Graph) -> Refusal | None:
    ordering = read_ordering(tx.db, graph, run)
    if ordering and ordering.writes and (atomic := find_atomic(tx.db, run, above=True)):
        text = f"run {run} writes the drafts of an atomic run, so retry that one instead"
        return Refusal("conflict", f"{text}: grampus run retry {atomic.run}")
    return None


def _check_not_deleted(tx: RunTransaction, row: RunRow) -> Refusal | None:
    there = tx.db.one("SELECT deleted FROM workflow WHERE name = ?", (row.workflow,))
    if there is None or there[0]:
        if (heir := present_name(tx.db, row.workflow)) != row.workflow:
            advice = f"start a new run with `grampus run start {heir} --tick DATE`"
            return Refusal("conflict", f"workflow {row.workflow} was renamed: {advice}")
        return Refusal("conflict", f"workflow {row.workflow} was deleted: apply it first")
    return None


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
    tx.db.execute(
        "UPDATE task_run SET mark = '' WHERE run = ? AND state = 'WAITING' AND mark != ''",
        (run,),
    )
    for index in reset:
        tx.emit(TaskReset, at=at, run=run, task=graph.tasks[index].name, index=index)


def _leave_sub_run(tx: RunTransaction, run: str, element: int) -> None:
    tx.db.execute("DELETE FROM sub_run WHERE run = ? AND idx = ?", (run, element))
    unlink_children(tx, run, element)


def _leave_sub_runs(tx: RunTransaction, run: str, left: list[int]) -> None:
    """Removes the link from these tasks to their sub-runs, so that they start new ones."""
    for index in left:
        tx.db.executemany(f"DELETE FROM sub_run WHERE {IN_RANGE}", ranges_of(run, index))
        unlink_children(tx, run, index)


def _set_by_hand(tx: RunTransaction, run: str) -> list[int]:
    """Returns the tasks whose states users have set, and marks that the run has applied them."""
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
