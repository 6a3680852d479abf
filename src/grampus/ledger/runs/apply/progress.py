"""Decides how a run continues: which tasks become ready, which can no longer run, and when the run
is finished.

These decisions are part of `apply` and use rows only. The scheduler learns of them through events.
Every function leaves the counters correct: `run.remaining` is the number of unfinished task runs,
`task_run.waits` the number of upstream tasks that have not succeeded.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.flow.elements import FIRST_ELEMENT, task_index
from grampus.domain.flow.workflow_calls import foreign_pickle
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import RunState, TaskState
from grampus.domain.scalars.duration import format_duration
from grampus.domain.schedules.schedule_names import has_groups
from grampus.domain.workflow import Shell, StartWorkflow, Wait
from grampus.ledger.runs.apply.airflow import explain_success
from grampus.ledger.runs.apply.calls.open_maps import OpenMaps
from grampus.ledger.runs.apply.datasets.publishing import end_atomic_run
from grampus.ledger.runs.apply.datasets.skips import leave_bases
from grampus.ledger.runs.apply.datasets.snapshots import end_snapshots
from grampus.ledger.runs.apply.datasets.task_commits import withdraw_writes
from grampus.ledger.runs.apply.failed_dags import pause_if_failing
from grampus.ledger.runs.apply.flow import BY_RULE, End, Flow
from grampus.ledger.runs.apply.held_versions import why_held
from grampus.ledger.runs.apply.maps import MapEnd, end_element
from grampus.ledger.runs.apply.overlap import (
    CAN_OVERLAP,
    Overlapping,
    count_overlapping,
)
from grampus.ledger.runs.apply.rows.event_rows import leave_group
from grampus.ledger.runs.apply.rows.held_rows import end_hold_of, is_held, pause_held
from grampus.ledger.runs.apply.rows.partial_rows import (
    copy_exception,
    copy_partial,
    delete_partials,
    keeps_exception,
    keeps_partial,
)
from grampus.ledger.runs.apply.rows.run_rows import (
    RunRow,
    finish_tasks,
    make_ready,
    read_run,
    set_run_state,
    table_of,
    unstarted_tasks,
)
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.inputs import END
from grampus.ledger.runs.events import RunFinished, RunPaused, RunStarted
from grampus.ledger.runs.former_names import find_heir
from grampus.ledger.runs.gate import ALONE_IN_SCHEDULE, ALONE_IN_WORKFLOW, run_limit
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.gate import HAS_PLACE, active_runs, schedule_of_alone
from grampus.ledger.runs.queries.lending import find_lenders, lending_to
from grampus.ledger.runs.queries.waiting_runs import find_waiting
from grampus.ledger.runs.transitions import run_step

#: Maximum length in characters of the reason why a sub-run has failed.
MAX_WHY = 1_000
#: Tasks can become READY in these states. In a PAUSED run they do not start.
_ACTIVE = (RunState.RUNNING, RunState.PAUSED)


def start_run(tx: RunTransaction, at: int, row: RunRow, why: str = "") -> bool:
    """Starts a round of the run: the run becomes RUNNING, and tasks without upstream tasks become
    READY. A held run becomes PAUSED, and so does a sub-run if the run that waits for it is PAUSED.

    `why` is the reason why the run leaves the queue. Returns True if the run has ended immediately,
    because users have set the states of all its tasks."""
    held = is_held(tx, row.id)
    is_over = _start(tx, at, row, why, held=held)
    if held and not is_over:
        started = read_run(tx, row.id)
        assert started is not None
        pause_held(tx, at, started)
        return False
    waiting = None if is_over else _find_waiting(tx, row.id)
    if waiting is None:
        return is_over
    owner = waiting[0]
    if tx.db.value("SELECT state FROM run WHERE id = ?", (owner,)) == RunState.PAUSED:
        started, by = read_run(tx, row.id), f"run {owner}"
        assert started is not None
        set_run_state(tx, started, RunState.PAUSED, reason=f"paused by {by}")
        tx.emit(RunPaused, at=at, run=row.id, by=by)
    return False


def _start(tx: RunTransaction, at: int, row: RunRow, why: str, *, held: bool) -> bool:
    graph = tx.graph(row.workflow, row.version)
    timeout = graph.workflow.timeout
    expires = None if timeout is None or held else at + timeout
    tx.db.execute(
        "UPDATE run SET state = ?, reason = '', started = ?, expires = ? WHERE id = ?",
        (run_step(row.state, RunState.RUNNING), at, expires, row.id),
    )
    row = row._replace(state=RunState.RUNNING)
    tx.emit(
        RunStarted, at=at, run=row.id, workflow=row.workflow, version=row.version,
        priority=row.priority, expires=expires, why=why,
    )  # fmt: skip
    if graph.is_dynamic:
        OpenMaps(tx, at, row, graph).begin_round()
        return False
    first = tx.db.query(
        "SELECT idx, attempt FROM task_run WHERE run = ? AND state = 'WAITING' AND waits = 0"
        " ORDER BY idx",
        (row.id,),
    )
    if row.ruled:
        flow = Flow(tx, at, row, graph)
        flow.begin([index for index, _ in first])
        return _end_if_done(tx, at, flow.settle())
    for index, attempt in first:
        make_ready(tx, at, row, graph, index, TaskState.WAITING, attempt=attempt + 1, due=at)
    return False


def end_task(
    tx: RunTransaction,
    at: int,
    row: RunRow,
    graph: Graph,
    end: End,
    reason: str,
    ended_at: int | None = None,
) -> None:
    """Ends a task or an element of a `map`, and updates the tasks that depend on it and the run."""
    if graph.is_dynamic:
        finish_run_if_done(tx, at, OpenMaps(tx, at, row, graph).end(end, reason, ended_at))
        return
    index, _, state = end
    if index >= FIRST_ELEMENT and task_index(index) in graph.group_upstream:
        flow = Flow(tx, at, row, graph)
        flow.groups.end(index, state, reason, ended_at)
        finish_run_if_done(tx, at, flow.settle())
        return
    if index >= FIRST_ELEMENT:
        over = end_element(tx, at, row, graph, index, state, reason, ended_at)
        end_map(tx, at, row, graph, over)
        return
    if row.ruled:
        flow = Flow(tx, at, row, graph)
        mark = BY_RULE if graph.is_airflow and state == TaskState.SKIPPED else ""
        flow.end([end], reason, mark=mark, ended_at=ended_at)
        row = flow.settle()
    else:
        row = finish_tasks(tx, at, row, graph, [end], reason, ended_at=ended_at)
        if state == TaskState.SUCCEEDED:
            release_downstream(tx, at, row, graph, index)
        elif row.state != RunState.CANCELLING:
            row = fail_downstream(tx, at, row, graph, index)
    finish_run_if_done(tx, at, row)


def end_map(tx: RunTransaction, at: int, row: RunRow, graph: Graph, over: MapEnd | None) -> None:
    """Ends the task of a `map`. `over` is its outcome, or None if it has not ended."""
    if over is None:
        return
    task = graph.tasks[over.task]
    if over.state == TaskState.FAILED and task.optional and isinstance(task.action, Wait):
        # As for a single optional wait, the tasks that need it are skipped.
        flow = Flow(tx, at, row, graph)
        flow.end([(over.task, TaskState.RUNNING, TaskState.SKIPPED)], over.reason, mark=BY_RULE)
        finish_run_if_done(tx, at, flow.settle())
    else:
        end_task(tx, at, row, graph, (over.task, TaskState.RUNNING, over.state), over.reason)


def release_downstream(tx: RunTransaction, at: int, row: RunRow, graph: Graph, index: int) -> None:
    """Updates the tasks downstream of `index`, which has succeeded. A task that waits for no other
    upstream task becomes READY."""
    for down in graph.downstream[index]:
        # RETURNING takes longer than a second statement, because it needs a temporary table.
        key = row.id, down
        tx.db.execute("UPDATE task_run SET waits = waits - 1 WHERE run = ? AND idx = ?", key)
        waits, state, attempt = tx.db.one(
            "SELECT waits, state, attempt FROM task_run WHERE run = ? AND idx = ?", key
        )
        if waits == 0 and state == TaskState.WAITING and row.state in _ACTIVE:
            make_ready(tx, at, row, graph, down, TaskState.WAITING, attempt=attempt + 1, due=at)


def fail_downstream(tx: RunTransaction, at: int, row: RunRow, graph: Graph, index: int) -> RunRow:
    """Ends the tasks that depend on `index`, which has failed. With `on_failure: stop`, all other
    tasks that have not started are SKIPPED, too."""
    tx.db.execute("UPDATE run SET failed = 1 WHERE id = ?", (row.id,))
    row = row._replace(failed=True)
    name = graph.tasks[index].name
    states = unstarted_tasks(tx, row.id)
    doomed = [
        (down, states[down], TaskState.UPSTREAM_FAILED)
        for down in graph.all_downstream([index])
        if down in states
    ]
    row = finish_tasks(tx, at, row, graph, doomed, f"{name} did not succeed")
    if graph.workflow.on_failure == "stop":
        gone = {down for down, _, _ in doomed}
        skipped = [
            (other, before, TaskState.SKIPPED)
            for other, before in states.items()
            if other not in gone
        ]
        row = finish_tasks(tx, at, row, graph, skipped, f"{name} failed: the run stops")
    return row


def finish_run_if_done(tx: RunTransaction, at: int, row: RunRow) -> None:
    """Finishes the run if all its tasks have ended, and starts queued runs of the workflow."""
    if _end_if_done(tx, at, row):
        heir = find_heir(tx.db, row.workflow)
        start_queued_runs(tx, at, heir or row.workflow, f"run {row.id} is over")
    elif row.ruled and (graph := tx.graph(row.workflow, row.version)).decided:
        start_awaited_runs(tx, at, row.workflow)
        if graph.has_datasets or graph.starts:
            give_up_places(tx, at, row.id)


def give_up_places(tx: RunTransaction, at: int, run: str) -> None:
    """Starts queued runs if a run, and perhaps its parents, now only wait for dates."""
    for waiting, workflow in find_waiting(tx.db, run):
        heir = find_heir(tx.db, workflow)
        start_queued_runs(tx, at, heir or workflow, f"run {waiting} waits for its data")


def _end_if_done(tx: RunTransaction, at: int, row: RunRow) -> bool:
    if row.remaining:
        return False
    reason = ""
    if row.expired:
        limit = tx.graph(row.workflow, row.version).workflow.timeout or 0
        state, reason = RunState.FAILED, f"timed out after {format_duration(limit)}"
    elif row.state == RunState.CANCELLING:
        state = RunState.CANCELLED
        reason = tx.db.value("SELECT reason FROM run WHERE id = ?", (row.id,))
    else:
        state = RunState.FAILED if row.failed else RunState.SUCCEEDED
        if (
            row.ruled
            and not row.failed
            and (graph := tx.graph(row.workflow, row.version)).is_airflow
        ):
            reason = explain_success(tx.db, row.id, graph)
        elif row.ruled and row.failed:
            pause_if_failing(tx, at, row)
    graph = tx.graph(row.workflow, row.version)
    if graph.has_datasets or graph.starts:
        end_snapshots(tx, row.id)
        if graph.is_dynamic:  # Its function may not have called a writer.
            if state == RunState.SUCCEEDED:
                withdraw_writes(tx, at, row.id, graph, END)
            fault = leave_bases(tx, row.id, graph, range(len(graph.tasks)))
            if fault and state == RunState.SUCCEEDED:
                state, reason = RunState.FAILED, fault
    if graph.workflow.atomic:
        state, reason = end_atomic_run(tx, at, row.id, state, reason)
    end_run(tx, at, row, state, reason)
    return True


def end_run(tx: RunTransaction, at: int, row: RunRow, state: RunState, reason: str) -> None:
    """Sets the final state of a run. If a task of another run waits for it, that task ends, too."""
    set_run_state(tx, row, state, reason=reason, ended=at)
    tx.emit(RunFinished, at=at, run=row.id, state=state, reason=reason)
    end_hold_of(tx, row.id)
    if (graph := tx.find_graph(row.workflow, row.version)) and has_groups(graph.workflow):
        leave_group(tx, at, row.id)
    if state == RunState.SUCCEEDED:
        _plan_expiry(tx, at, row)
    waiting = _find_waiting(tx, row.id)
    if waiting is None:
        return
    owner, index, late = waiting
    parent = read_run(tx, owner)
    assert parent is not None
    graph = tx.graph(parent.workflow, parent.version)
    tx.db.execute("UPDATE sub_run SET due = NULL WHERE run = ? AND idx = ?", (owner, index))
    after, why = _TASK_AFTER_RUN[state], ""
    if state == RunState.SUCCEEDED:
        copy_result(tx, row, owner, index)
    elif late:
        after = TaskState.TIMED_OUT
        limit = format_duration(graph.task(index).timeout or 0)
        why = f"timed out after {limit}: run {row.id} was cancelled"
    else:
        why = f"run {row.id} {_why_not(tx, row, state, reason)}"
    if state != RunState.SUCCEEDED and keeps_exception(tx, owner, graph, index):
        delete_partials(tx, owner, [index])
        copy_exception(tx, row, owner, index)
    elif state != RunState.SUCCEEDED and keeps_partial(graph, index):
        copy_partial(tx, row, owner, index)
    end_task(tx, at, parent, graph, (index, TaskState.RUNNING, after), why)


def _plan_expiry(tx: RunTransaction, at: int, row: RunRow) -> None:
    """Records when the outputs of the tasks with `keep` are released."""
    for index, task in enumerate(tx.graph(row.workflow, row.version).tasks):
        if task.keep is not None:
            sql = "INSERT OR REPLACE INTO output_expiry (run, task, due) VALUES (?, ?, ?)"
            tx.db.execute(sql, (row.id, index, at + task.keep))


def _find_waiting(tx: RunTransaction, run: str) -> tuple[str, int, int] | None:
    """Returns run and index of the task that waits for the end of `run`, and `sub_run.late`; None
    if no task does."""
    found: tuple[str, int, int] | None = tx.db.one(
        "SELECT s.run, s.idx, s.late FROM origin o"
        " JOIN sub_run s ON s.run = o.owner AND s.idx = o.idx AND s.child = o.run"
        " WHERE o.run = ?",
        (run,),
    )
    return None if found is None or not is_running(tx, *found[:2]) else found


def is_running(tx: RunTransaction, run: str, index: int) -> bool:
    """Returns True if a task, or an element of a `map`, is RUNNING."""
    sql = f"SELECT state FROM {table_of(index)} WHERE run = ? AND idx = ?"
    return bool(tx.db.value(sql, (run, index)) == TaskState.RUNNING)


#: The final state of a task that waits for a run, by the final state of that run.
_TASK_AFTER_RUN = {
    RunState.SUCCEEDED: TaskState.SUCCEEDED,
    RunState.FAILED: TaskState.FAILED,
    RunState.CANCELLED: TaskState.CANCELLED,
}


def _why_not(tx: RunTransaction, row: RunRow, state: RunState, reason: str) -> str:
    """Describes why a run did not succeed, such as `failed: load: exit code 3`."""
    if state == RunState.CANCELLED:
        return f"was {reason}"
    first = tx.db.one(
        "SELECT idx, reason FROM task_run WHERE run = ? AND state IN ('FAILED', 'TIMED_OUT')"
        " ORDER BY ended, idx LIMIT 1",
        (row.id,),
    )
    if reason or first is None:
        return f"failed: {reason}".rstrip(": ")
    task = tx.graph(row.workflow, row.version).tasks[first[0]].name
    return f"failed: {task}: {first[1]}"[:MAX_WHY].rstrip(": ")


def copy_result(tx: RunTransaction, row: RunRow, owner: str, index: int) -> None:
    """Copies the result of a run to the task of the run `owner` that has waited for it."""
    graph = tx.graph(row.workflow, row.version)
    value = None
    if graph.workflow.returns is not None:
        task = graph.index[graph.workflow.returns]
        value = tx.db.one(
            "SELECT encoding, data, blob, size FROM output WHERE run = ? AND task = ?",
            (row.id, task),
        ) or (("json", b"{}", None, 2) if isinstance(graph.tasks[task].action, Shell) else None)
    tx.db.execute(
        "INSERT OR REPLACE INTO output (run, task, encoding, data, blob, size)"
        " VALUES (?, ?, ?, ?, ?, ?)",
        (owner, index, *(value or ("json", b"null", None, 4))),
    )
    if value and value[0] == "pickle":
        _warn_of_foreign_pickle(tx, row, owner, index)


def _warn_of_foreign_pickle(tx: RunTransaction, child: RunRow, owner: str, index: int) -> None:
    """Released programs rely on pickles from workflows that they publish separately, so a call
    still gets them. `start` and stored callers do so without a warning."""
    if tx.db.one("SELECT 1 FROM called_run WHERE run = ?", (child.id,)) is not None:
        return
    parent = read_run(tx, owner)
    assert parent is not None
    graph = tx.graph(parent.workflow, parent.version)
    task = graph.task(index)
    if not (isinstance(task.action, StartWorkflow) and task.action.call):
        return
    position = task_index(index)
    is_read = any(position in graph.inputs_of(each) for each in graph.downstream[position])
    if is_read or graph.is_dynamic or graph.workflow.returns == task.name:
        add_warning(tx, owner, foreign_pickle(parent.workflow, child.workflow), index=index)


#: SQL condition that excludes runs which wait for another run of their schedule
#: (`gate.ALONE_IN_SCHEDULE`).
_SCHEDULE_IS_FREE = (
    " AND (alone != 2 OR (SELECT o.schedule FROM origin o WHERE o.run = run.id) NOT IN"
    " (SELECT p.schedule FROM run JOIN origin p ON p.run = run.id WHERE run.workflow = ?"
    f" AND p.owner = '' AND {HAS_PLACE}))"
)
_ANY_QUEUED = "SELECT 1 FROM run WHERE workflow = ? AND state = 'QUEUED' LIMIT 1"


def start_queued_runs(tx: RunTransaction, at: int, workflow: str, why: str) -> None:
    """Starts queued runs of the workflow as far as its limit allows, by priority and then by age.

    `why` is the change that allows them to start."""
    if tx.db.one(_ANY_QUEUED, (workflow,)) is None:
        return
    while _start_some_queued_runs(tx, at, workflow, why):
        pass
    start_awaited_runs(tx, at, workflow)


def start_awaited_runs(tx: RunTransaction, at: int, workflow: str) -> None:
    """Starts queued runs of planned ticks, the earliest first, in the places of runs that only wait
    for earlier ticks (`queries.lending`)."""
    while found := _find_awaited_run(tx, workflow):
        row = read_run(tx, found[0])
        assert row is not None
        start_run(tx, at, row, f"run {found[1]} waits for an earlier tick, and lends it its place")


def _find_awaited_run(tx: RunTransaction, workflow: str) -> tuple[str, str] | None:
    """Returns a queued run that can start in the place of another run, and that run; or None."""
    db = tx.db
    if db.one(_ANY_QUEUED, (workflow,)) is None:
        return None
    lenders = find_lenders(db, tx.find_graph, workflow)
    if not lenders:
        return None
    version, paused = db.one("SELECT version, paused FROM workflow WHERE name = ?", (workflow,))
    earliest = db.one(
        "SELECT r.id, r.tick, r.alone FROM run r JOIN run_tick t ON t.run = r.id"
        " WHERE r.workflow = ? AND r.state = 'QUEUED' ORDER BY r.tick, r.seq LIMIT 1",
        (workflow,),
    )
    if paused or earliest is None:
        return None
    run, tick, alone = earliest
    lending, limit = lending_to(lenders, tick), run_limit(tx.graph(workflow, version))
    if not lending or (limit is not None and active_runs(db, workflow) - len(lending) >= limit):
        return None
    if alone:
        others = Overlapping(schedule_of_alone(db, run, alone) or workflow, CAN_OVERLAP)
        if set(others.select(tx, (*_ACTIVE, RunState.CANCELLING), len(lending) + 1)) - lending:
            return None
    return run, min(lending)


def _start_some_queued_runs(tx: RunTransaction, at: int, workflow: str, why: str) -> bool:
    """Starts queued runs, as many as fit at once. Returns True if further ones may fit
    afterwards."""
    found = tx.db.one(
        "SELECT version, paused FROM workflow WHERE name = ? AND deleted = 0", (workflow,)
    )
    if found is None or found[1]:
        return False
    limit = run_limit(tx.graph(workflow, found[0]))
    active = active_runs(tx.db, workflow)
    room = 1_000 if limit is None else limit - active
    if room <= 0:
        return False
    others, has_room, schedules = count_overlapping(tx, workflow, active), False, 0
    for run, alone in tx.db.query(
        "SELECT id, alone FROM run WHERE workflow = ? AND state = 'QUEUED'"
        f" AND (alone != 1 OR ? = 0){_SCHEDULE_IS_FREE} ORDER BY priority DESC, seq LIMIT ?",
        (workflow, others, workflow, room),
    ):
        if (alone == ALONE_IN_WORKFLOW and others) or (alone == ALONE_IN_SCHEDULE and schedules):
            # The query counted this run towards LIMIT, so another one can start in its place.
            has_room = True
            continue
        row = read_run(tx, run)
        assert row is not None
        if start_run(tx, at, row, why):
            has_room = True
        else:
            others += 1
            schedules += alone == ALONE_IN_SCHEDULE
    return has_room


class QueueCheck(NamedTuple):
    """Whether a new run of a workflow can start, must wait, or is refused."""

    #: Why the run has to wait; "" if it can start.
    reason: str
    #: Why the run is refused; "" if it is accepted.
    refusal: str
    #: True if the oldest active run is to be cancelled.
    cancel_oldest: bool


def check_queue(tx: RunTransaction, workflow: str, tick: int | None = None) -> QueueCheck:
    """Checks whether a new run of the workflow can start. The newest version of the workflow
    decides. `tick` is given for a run of a planned tick.

    The workflow must have a row. If it is deleted or was never published, only trials can be
    submitted, and nothing makes them wait."""
    version, paused, deleted = tx.db.one(
        "SELECT version, paused, deleted FROM workflow WHERE name = ?", (workflow,)
    )
    if deleted:
        return QueueCheck("", "", False)
    newest = tx.graph(workflow, version)
    if held := why_held(tx, newest):
        return QueueCheck("", held, False)
    reason = f"workflow {workflow} is paused" if paused else ""
    limit = run_limit(newest)
    if limit is None or (active := active_runs(tx.db, workflow)) < limit:
        return QueueCheck(reason, "", False)
    reason = f"max_active_runs: {limit} of {limit} active"
    lenders = [] if tick is None else find_lenders(tx.db, tx.find_graph, workflow)
    lent = 0 if tick is None else len(lending_to(lenders, tick))
    if lent and active - lent < limit and not paused:
        return QueueCheck("", "", False)
    if count_overlapping(tx, workflow, active) - lent < limit:
        # The run waits only because of backfills, so the overlap policy does not apply.
        return QueueCheck(reason, "", False)
    overlap = newest.workflow.overlap
    refusal = (
        ReasonCode.WORKFLOW_OVERLAPS.text(f"{workflow}: {reason}") if overlap == "skip" else ""
    )
    return QueueCheck(reason, refusal, overlap == "cancel_old" and not paused)
