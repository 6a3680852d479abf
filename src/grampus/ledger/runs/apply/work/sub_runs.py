"""Handlers for tasks that start a run of another workflow, and wait for its end.

Such a task is RUNNING without an attempt. `sub_run` contains the run that belongs to it, and the
end of that run ends the task (`progress`). In a later round of the parent the same sub-run
continues, unless an upstream task of the task runs again.

A command that cancels, pauses or resumes a run only records that in `passing`. The leader then
updates the sub-runs, a limited number per command, so no command grows with the number of sub-runs
or with their depth. Until its own update, a sub-run may start further tasks.
"""

from __future__ import annotations

import hashlib

import msgspec

from grampus.domain.flow.elements import task_index
from grampus.domain.flow.workflow_calls import PASSED
from grampus.domain.run import FINAL_RUN, RunState, TaskState
from grampus.domain.scalars.duration import format_duration
from grampus.domain.workflow import StartWorkflow
from grampus.ids import run_id
from grampus.ledger.runs.apply.control import pause_run, resume_run, retry_run
from grampus.ledger.runs.apply.flow import may_start
from grampus.ledger.runs.apply.maps import CANCELLED, is_halted
from grampus.ledger.runs.apply.progress import (
    check_queue,
    copy_result,
    end_task,
    is_running,
)
from grampus.ledger.runs.apply.reruns.starting import prepare_child
from grampus.ledger.runs.apply.rows.run_rows import (
    RunRow,
    begin_task,
    mark_passing,
    read_run,
    table_of,
)
from grampus.ledger.runs.apply.runs import cancel_run, create_run, end_cleanup
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.start_checks import MAX_DEPTH
from grampus.ledger.runs.apply.workflows.trials import is_trial
from grampus.ledger.runs.commands import (
    CancelRun,
    PauseRun,
    Refusal,
    ResumeRun,
    RetryRun,
    SubmitRun,
)
from grampus.ledger.runs.flow_commands import EndCleanup, ExpireSubRun, NewRun, PassToSubRuns
from grampus.ledger.runs.graph import Graph

#: Maximum number of sub-runs that one command cancels, pauses or resumes, and the number of their
#: unfinished tasks after which it leaves the others to the next command.
MAX_PASSED, MAX_PASSED_TASKS = 100, 10_000


def begin_sub_run(
    tx: RunTransaction, at: int, row: RunRow, graph: Graph, index: int, start: NewRun | None
) -> bool:
    """Makes a WAITING task, or element of a `map`, continue: with its earlier sub-run if that
    exists and was not cancelled, otherwise with a new one.

    Returns False and changes nothing if a new run is needed and `start` does not contain it."""
    action = graph.task(index).action
    assert isinstance(action, StartWorkflow)
    known = tx.db.value("SELECT child FROM sub_run WHERE run = ? AND idx = ?", (row.id, index))
    child = None if known is None else read_run(tx, known)
    if child is not None and child.state == RunState.SUCCEEDED:
        copy_result(tx, child, row.id, index)
        # The task counts as started in this round, so that cleanup tasks run for the results of its
        # sub-run, too.
        tx.db.execute(
            f"UPDATE {table_of(index)} SET started = ? WHERE run = ? AND idx = ?",
            (at, row.id, index),
        )
        reason = f"run {child.id} of {child.workflow} has succeeded already"
        end_task(tx, at, row, graph, (index, TaskState.WAITING, TaskState.SUCCEEDED), reason)
        return True
    if child is not None and child.state != RunState.CANCELLED:
        _mark_running(tx, at, row, graph, index, child, again=True)
        if child.state == RunState.FAILED:
            retry = RetryRun(at, child.id, "", f"run {row.id}")
            answer = retry_run(
                tx, retry, owned=True, trial=is_trial(tx, child.workflow, child.version)
            )
            if isinstance(answer, Refusal):
                _fail(tx, at, row.id, index, answer.reason)
        else:
            mark_passing(tx, row)  # The sub-run may be RUNNING while its parent is PAUSED.
        return True
    if start is None or tx.find_graph(action.name, start.version) is None:
        return False
    if refusal := _refuse(tx, row, action.name, start.version):
        end_task(tx, at, row, graph, (index, TaskState.WAITING, TaskState.FAILED), refusal)
        return True
    _create(tx, at, row, graph, index, action.name, start)
    return True


def _refuse(tx: RunTransaction, row: RunRow, name: str, version: int) -> str:
    """Returns why a run must not start a run of this workflow, or ""."""
    is_deleted = tx.db.value("SELECT deleted FROM workflow WHERE name = ?", (name,)) != 0
    if is_deleted and not is_trial(tx, name, version):
        return f"there is no workflow {name}: apply it first"
    if tx.graph(name, version).endpoints:
        return f"{name} is a service, and not started by a task"
    chain, run = [row.workflow], row.id
    while len(chain) <= MAX_DEPTH:
        owner = tx.db.one(
            "SELECT r.id, r.workflow FROM origin o JOIN run r ON r.id = o.owner WHERE o.run = ?",
            (run,),
        )
        if owner is None:
            break
        run = owner[0]
        chain.insert(0, owner[1])
    if name in chain:
        return f"{name} starts itself: {' → '.join([*chain[chain.index(name) :], name])}"
    if len(chain) > MAX_DEPTH:
        return f"runs start runs {MAX_DEPTH} deep at most: {' → '.join([*chain, name])}"
    return ""


def _create(
    tx: RunTransaction, at: int, row: RunRow, graph: Graph, index: int, name: str, start: NewRun
) -> None:
    """Creates the sub-run. Whatever the overlap policy is, the sub-run waits in the queue if
    necessary, and cancels no other run."""
    id, callee = _new_id(tx, row.id, index), tx.graph(name, start.version)
    part = prepare_child(tx, at, (row.id, index), id, callee, start.params)
    if isinstance(part, Refusal):
        end_task(tx, at, row, graph, (index, TaskState.WAITING, TaskState.FAILED), part.reason)
        return
    # The sub-run has the `request` of its parent, which identifies the origin of both, such as an
    # alert.
    tick, priority, request = tx.db.one(
        "SELECT tick, priority, request FROM run WHERE id = ?", (row.id,)
    )
    tx.db.execute(
        "INSERT OR REPLACE INTO origin (run, owner, idx) VALUES (?, ?, ?)", (id, row.id, index)
    )
    child = RunRow(id, name, start.version, RunState.QUEUED, priority, 0, False, False)
    _mark_running(tx, at, row, graph, index, child, again=False)
    params = _record_call(tx, row.id, id, start.params) if graph.callees else start.params
    submit = SubmitRun(at, id, name, start.version, params, request, priority, tick)
    create_run(
        tx, submit, callee, check_queue(tx, name).reason, part=part,
        owner=(row.id, graph.label(index)), trial=is_trial(tx, name, start.version),
    )  # fmt: skip


def _record_call(tx: RunTransaction, caller: str, run: str, given: bytes) -> bytes:
    """Returns the params of a sub-run. If its call is bound, it gets the callees of its caller."""
    params = msgspec.json.decode(given, type=dict[str, msgspec.Raw])
    if PASSED not in params:
        return given
    passed = " ".join(msgspec.json.decode(params.pop(PASSED)))
    tx.db.execute("INSERT INTO called_run VALUES (?, ?)", (run, passed))
    tx.db.execute(
        "INSERT INTO run_callee SELECT ?, callee, callee_version, is_replaced FROM run_callee"
        " WHERE run = ?",
        (run, caller),
    )
    return msgspec.json.encode(params)


def _new_id(tx: RunTransaction, run: str, index: int) -> str:
    """Returns the id of a new sub-run. It is derived from the run, its round and the task."""
    number = tx.db.value("SELECT round FROM run WHERE id = ?", (run,))
    key = f"grampus-sub-run\0{run}\0{index}\0{number}"
    while True:
        found = run_id(hashlib.sha256(key.encode()).digest())
        if tx.db.one("SELECT 1 FROM run WHERE id = ?", (found,)) is None:
            return found
        key += "\0"


def _mark_running(
    tx: RunTransaction,
    at: int,
    row: RunRow,
    graph: Graph,
    index: int,
    child: RunRow,
    *,
    again: bool,
) -> None:
    """Makes a WAITING task RUNNING without an attempt. The task ends when `child` ends."""
    task = graph.task(index)
    due = None if task.timeout is None else at + task.timeout
    tx.db.execute(
        "INSERT OR REPLACE INTO sub_run (run, idx, child, due, late) VALUES (?, ?, ?, ?, 0)",
        (row.id, index, child.id, due),
    )
    marks = {"again": True} if again else {}
    begin_task(tx, at, row, graph, index, sub_run=child.id, workflow=child.workflow, **marks)


def _fail(tx: RunTransaction, at: int, run: str, index: int, reason: str) -> None:
    row = read_run(tx, run)
    assert row is not None
    end = (index, TaskState.RUNNING, TaskState.FAILED)
    end_task(tx, at, row, tx.graph(row.workflow, row.version), end, reason)


_LIVE = """
SELECT s.idx, s.child, r.remaining FROM sub_run s JOIN run r ON r.id = s.child
    WHERE s.run = ? AND s.idx > ? AND r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')
    ORDER BY s.idx LIMIT ?
"""


def pass_to_sub_runs(tx: RunTransaction, command: PassToSubRuns) -> bool | Refusal:
    """Updates the next sub-runs of a run to its state."""
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    reached = tx.db.value("SELECT reached FROM passing WHERE run = ?", (command.run,))
    if reached is None:
        return False
    live, tasks = list[tuple[int, str]](), 0
    found = tx.db.query(_LIVE, (command.run, reached, MAX_PASSED))
    for index, child, remaining in found:
        if tasks < MAX_PASSED_TASKS:
            live.append((index, child))
            tasks += remaining
    has_more = len(live) < len(found) or len(found) == MAX_PASSED
    if not has_more:
        tx.db.execute("DELETE FROM passing WHERE run = ?", (command.run,))
    else:
        tx.db.execute("UPDATE passing SET reached = ? WHERE run = ?", (live[-1][0], command.run))
    for index, child in live:
        row = read_run(tx, command.run)
        if row is not None and row.state not in FINAL_RUN and is_running(tx, row.id, index):
            _let_follow(tx, command.at, row, index, child)
    return has_more


def _let_follow(tx: RunTransaction, at: int, row: RunRow, index: int, child: str) -> None:
    """Cancels, pauses or resumes a sub-run according to the state of its run. Also cancels it if a
    user has cancelled the `map` to which it belongs."""
    by = f"run {row.id}"
    graph = tx.graph(row.workflow, row.version)
    ends = row.state == RunState.CANCELLING and not may_start(row, graph, task_index(index))
    if ends or is_halted(tx, row.id, index) == CANCELLED:
        if row.hard:
            end_cleanup(tx, EndCleanup(at, child, by))
        else:
            cancel_run(tx, CancelRun(at, child, by))
    elif row.state == RunState.PAUSED:
        # A QUEUED sub-run becomes PAUSED when it starts.
        pause_run(tx, PauseRun(at, child, by))
    elif tx.db.value("SELECT reason FROM run WHERE id = ?", (child,)) == f"paused by {by}":
        resume_run(tx, ResumeRun(at, child, by))


def expire_sub_run(tx: RunTransaction, command: ExpireSubRun) -> bool | Refusal:
    """Cancels a sub-run, because the timeout of the task that waits for it is reached."""
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    child = tx.db.value(
        "UPDATE sub_run SET due = NULL, late = 1 WHERE run = ? AND idx = ? AND due <= ?"
        " RETURNING child",
        (command.run, command.index, command.at),
    )
    row = read_run(tx, command.run)
    if child is None or row is None or not is_running(tx, command.run, command.index):
        return False
    graph = tx.graph(row.workflow, row.version)
    limit = format_duration(graph.task(command.index).timeout or 0)
    by = f"the timeout of {limit} of {graph.label(command.index)} in run {row.id}"
    return not isinstance(cancel_run(tx, CancelRun(command.at, child, by)), Refusal)
