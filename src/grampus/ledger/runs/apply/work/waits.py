"""Handler for tasks that wait without an attempt, for example until a time. It records the findings
of the leader about them.

Such a task stays WAITING, with a row in `work` of the kind `wait`, until the leader reports that
the wait has ended.
"""

from __future__ import annotations

from grampus.domain.definition.polling import looking_limit
from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.domain.run import TaskState
from grampus.domain.scalars.duration import format_duration
from grampus.ledger.runs.apply.flow import BY_RULE, Flow
from grampus.ledger.runs.apply.progress import end_task, finish_run_if_done, start_awaited_runs
from grampus.ledger.runs.apply.rows.run_rows import read_run, table_of
from grampus.ledger.runs.apply.rows.work_rows import close_work
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.work.date_waits import decide_date_wait
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.flow_commands import DecideWaits, WaitDecision

_STATES = {
    "done": TaskState.SUCCEEDED,
    "fail": TaskState.FAILED,
    "expire": TaskState.TIMED_OUT,
}


def decide_waits(tx: RunTransaction, command: DecideWaits) -> list[bool] | Refusal:
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    return [_decide(tx, command.at, decision) for decision in command.decisions]


def _decide(tx: RunTransaction, at: int, decision: WaitDecision) -> bool:
    """Applies a finding. Returns False if the wait has already ended."""
    if (counts := decide_date_wait(tx, at, decision)) is not None:
        return counts
    run, index = decision.run, decision.index
    if decision.outcome == "later":
        found = tx.db.one(
            "UPDATE work SET due = ?, reason = ? WHERE run = ? AND idx = ? AND opened = ?"
            " AND kind = 'wait' RETURNING 1",
            (decision.due, decision.reason, run, index, decision.opened),
        )
        if found is not None:
            tx.db.execute(
                f"UPDATE {table_of(index)} SET reason = ? WHERE run = ? AND idx = ?",
                (decision.reason, run, index),
            )
            workflow = tx.db.value("SELECT workflow FROM run WHERE id = ?", (run,))
            start_awaited_runs(tx, at, workflow)
        return found is not None
    if close_work(tx, run, index, decision.opened, "wait") is None:
        return False
    row = read_run(tx, run)
    assert row is not None
    graph = tx.graph(row.workflow, row.version)
    state, reason, task = _STATES[decision.outcome], decision.reason, graph.task(index)
    if decision.outcome == "expire":
        limit = format_duration(looking_limit(task))
        reason = f"gave up after {limit}{f': {reason}' if reason else ''}"
    if index >= FIRST_ELEMENT:
        end_task(tx, at, row, graph, (index, TaskState.WAITING, state), reason)
        return True
    mark = ""
    if task.optional and state != TaskState.SUCCEEDED:
        state, mark = TaskState.SKIPPED, BY_RULE
    flow = Flow(tx, at, row, graph)
    flow.end([(index, TaskState.WAITING, state)], reason, mark=mark)
    finish_run_if_done(tx, at, flow.settle())
    return True
