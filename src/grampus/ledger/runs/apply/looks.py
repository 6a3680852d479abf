"""Decides how a task continues that waits for a condition and checks it repeatedly
(`domain.definition.polling`). Each check is an attempt, and is called a look.

An attempt with the result "not yet" does not count as a retry. The next attempt starts after the
interval, and deletes the row of the previous one. When the time limit of the task is reached, the
task is TIMED_OUT, whatever its attempt does after that.
"""

from __future__ import annotations

from grampus.domain.definition.polling import (
    NOT_YET,
    NOT_YET_EXIT,
    last_chance,
    looking_limit,
    next_look,
)
from grampus.domain.flow.elements import FIRST_ELEMENT, task_index
from grampus.domain.run import AttemptState, RunState, TaskState
from grampus.domain.scalars.duration import format_duration
from grampus.domain.workflow import Wait
from grampus.ledger.runs.airflow_rows import read_ending
from grampus.ledger.runs.apply.flow import BY_RULE, Flow, may_start
from grampus.ledger.runs.apply.maps import CANCELLED, is_halted
from grampus.ledger.runs.apply.progress import end_task, finish_run_if_done
from grampus.ledger.runs.apply.rows.booking_rows import delete_outcomes
from grampus.ledger.runs.apply.rows.look_rows import read_look
from grampus.ledger.runs.apply.rows.run_rows import RunRow, make_ready, read_run, table_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal, ReportAttempt
from grampus.ledger.runs.flow_commands import ExpireLooks
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.retries import least_delay

_EXIT_TEXT = f"exit code {NOT_YET_EXIT}"
#: `look.seen` after a look that reported nothing. Before the first look it is "".
_NOTHING_SAID = " "


def says_not_yet(graph: Graph, index: int, command: ReportAttempt) -> bool:
    """Returns True if the attempt has ended because the condition of the task is not met yet."""
    return (
        graph.is_looking(index)
        and command.state == AttemptState.FAILED
        and command.exit == NOT_YET_EXIT
    )


def delete_last_look(tx: RunTransaction, run: str, index: int, attempt: int) -> None:
    """Deletes the row of an attempt with the result "not yet", because there can be thousands."""
    tx.db.execute(
        "DELETE FROM attempt WHERE run = ? AND task = ? AND attempt = ? AND exit = ?"
        " AND state = 'FAILED'",
        (run, index, attempt, NOT_YET_EXIT),
    )
    delete_outcomes(tx, run, index, attempt + 1)


def end_look(
    tx: RunTransaction, command: ReportAttempt, row: RunRow, graph: Graph, index: int,
    attempt: int, ended_at: int,
) -> bool:  # fmt: skip
    """Decides about a task whose attempt had the result "not yet", or whose time limit is reached.
    Returns False for all other outcomes, which are handled like those of ordinary tasks."""
    not_yet = says_not_yet(graph, index, command)
    if not not_yet and command.state != AttemptState.TIMED_OUT:
        return False
    look, at = read_look(tx, row.id, index), command.at
    if look is None:
        return False
    seen = look.seen.strip()
    if not_yet:
        seen = command.error.removeprefix(_EXIT_TEXT).removeprefix(": ")
    halted = is_halted(tx, row.id, index)
    if halted or not may_start(row, graph, task_index(index)):
        cancelled = halted == CANCELLED if halted else row.state == RunState.CANCELLING
        state = TaskState.CANCELLED if cancelled else TaskState.SKIPPED
        reason = "the run was cancelled" if cancelled else "another task failed: the run stops"
        reason = "" if halted else reason  # The task of the element has the reason.
        end_task(tx, at, row, graph, (index, TaskState.RUNNING, state), reason, ended_at)
    elif command.state == AttemptState.TIMED_OUT or at >= look.due:
        _give_up(tx, at, row, graph, index, TaskState.RUNNING, seen)
    else:
        tx.db.execute(
            "UPDATE look SET seen = ? WHERE run = ? AND idx = ?",
            (seen or _NOTHING_SAID, row.id, index),
        )
        # The last look takes place when the time limit is reached.
        task = graph.task(index)
        delay = max(next_look(task, command.exception), least_delay(task, command))
        due = min(at + delay, look.due)
        due = min(due, last_chance(task, command.exception, at, look.due))
        if graph.is_airflow and (wanted := read_ending(tx.db, row.id, index, attempt).due):
            due = min(max(at, wanted), look.due)
        make_ready(
            tx, at, row, graph, index, TaskState.RUNNING, attempt=attempt + 1, due=due,
            state=TaskState.RETRYING, reason=f"{NOT_YET}: {seen}" if seen else NOT_YET,
            not_yet=True, keep=not look.seen,
        )  # fmt: skip
    return True


def _give_up(
    tx: RunTransaction, at: int, row: RunRow, graph: Graph, index: int, before: TaskState, seen: str
) -> None:
    limit = format_duration(looking_limit(graph.task(index)))
    reason = f"gave up after {limit}{f': {seen}' if seen else ''}"
    task = graph.task(index)
    if index >= FIRST_ELEMENT or not (task.optional and isinstance(task.action, Wait)):
        end_task(tx, at, row, graph, (index, before, TaskState.TIMED_OUT), reason)
        return
    # The tasks downstream of an optional wait depend on its condition, so the rules decide about
    # them.
    flow = Flow(tx, at, row, graph)
    flow.end([(index, before, TaskState.SKIPPED)], reason, mark=BY_RULE)
    finish_run_if_done(tx, at, flow.settle())


def expire_looks(tx: RunTransaction, command: ExpireLooks) -> list[bool] | Refusal:
    """Ends tasks whose time limit is reached and that have no attempt, such as those without a
    worker."""
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    return [_expire(tx, command.at, run, index) for run, index in command.tasks]


def _expire(tx: RunTransaction, at: int, run: str, index: int) -> bool:
    row, look = read_run(tx, run), read_look(tx, run, index)
    if row is None or look is None or at < look.due:
        return False
    state = TaskState(
        tx.db.value(f"SELECT state FROM {table_of(index)} WHERE run = ? AND idx = ?", (run, index))
    )
    if state not in (TaskState.READY, TaskState.RETRYING):
        return False  # Its worker ends the attempt.
    _give_up(tx, at, row, tx.graph(row.workflow, row.version), index, state, look.seen.strip())
    return True
