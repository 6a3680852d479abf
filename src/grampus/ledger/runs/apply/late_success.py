"""Decides what a success means that arrives after the ledger has given its attempt up.

Slots, places in pools and datasets were released with the loss, so nothing is released here. An
attempt that was fenced never reports a success: its warden has ended it.
"""

from __future__ import annotations

from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import AttemptState, TaskState
from grampus.ledger.runs.apply.datasets.attempts import why_no_commit
from grampus.ledger.runs.apply.rows.run_rows import RunRow, table_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ReportAttempt
from grampus.ledger.runs.events import AttemptSucceededLate
from grampus.ledger.runs.graph import Graph


def why_again(attempt: int, state: AttemptState, error: str) -> str:
    """Returns the reason of a task that is READY again because of this attempt."""
    return f"attempt {attempt} was {state.lower()}: {error}"


def take_late_success(
    tx: RunTransaction, command: ReportAttempt, row: RunRow, graph: Graph, worker: str
) -> int | None:
    """Records the success of an attempt that is LOST or CANCELLED. If it counts, the task is
    RUNNING again, and the time at which the attempt ended is returned: the caller ends the task."""
    key = command.session, command.n
    index, attempt, state, started, error = tx.db.one(
        "SELECT task, attempt, state, started, error FROM attempt WHERE session = ? AND n = ?", key
    )
    is_repeated = ReasonCode.SUCCEEDED_TOO_LATE.is_in(error)
    if is_repeated or graph.is_looking(index) or graph.task(index).endpoint:
        return None
    table = table_of(index)
    task = tx.db.one(
        f"SELECT state, attempt, reason FROM {table} WHERE run = ? AND idx = ?", (row.id, index)
    )
    # Each later decision changes one of the three: a start, a failure, a retry by a user.
    counts = task == (TaskState.READY, attempt, why_again(attempt, AttemptState(state), error))
    counts = counts and graph.task(index).nodes == 1  # The other members have not succeeded.
    counts = counts and not (
        graph.has_datasets and why_no_commit(tx, command, row.id, graph, index)
    )
    tx.emit(
        AttemptSucceededLate, at=command.at, keep=index < FIRST_ELEMENT, run=row.id,
        task=graph.label(index), index=index, attempt=attempt, worker=worker, counts=counts,
    )  # fmt: skip
    if not counts:
        sql = "UPDATE attempt SET error = ? WHERE session = ? AND n = ?"
        tx.db.execute(sql, (ReasonCode.SUCCEEDED_TOO_LATE.text(error), *key))
        return None
    ended = max(started, min(command.when, command.at))
    began = None if command.took is None else max(started, ended - command.took)
    tx.db.execute(
        "UPDATE attempt SET state = ?, running = coalesce(?, running, ?), ended = ?, exit = ?,"
        " error = '', stdout = ?, stderr = ? WHERE session = ? AND n = ?",
        (command.state, began, ended, ended, command.exit, command.stdout, command.stderr, *key),
    )
    tx.db.execute(
        f"UPDATE {table} SET state = 'RUNNING', reason = '' WHERE run = ? AND idx = ?",
        (row.id, index),
    )
    return int(ended)
