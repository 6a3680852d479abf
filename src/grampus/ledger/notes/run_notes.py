"""Stores which versions of notes a run executes. A run keeps the versions with which it began. It
also keeps executed notebooks in which a cell has failed."""

from __future__ import annotations

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Notebook
from grampus.ledger.bookings.commands import ReportAttempt2
from grampus.ledger.run_inputs import STARTING, after_deletion, after_start, after_start_by_task
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ReportAttempt
from grampus.ledger.subject import Handler, Subject, around
from grampus.ledger.topics.commands import FireEvent


def keep_notes(tx: RunTransaction, run: str) -> None:
    """Stores which notes the run executes, unless they are stored already. A note that does not
    exist is left out: its task fails, and a retry looks it up again."""
    found = tx.db.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
    if found is None:
        return
    graph = tx.graph(*found)
    for index in graph.notes:
        action = graph.tasks[index].action
        assert isinstance(action, Notebook)
        tx.db.execute(
            "INSERT OR IGNORE INTO run_note (run, task, version, hash, size, author)"
            " SELECT ?, ?, v.version, v.hash, v.size, v.author FROM note n JOIN note_version v"
            " ON v.note = n.id AND v.version = coalesce(?, n.version)"
            " WHERE n.path = ? AND n.deleted IS NULL",
            (run, index, action.version, action.path),
        )


def forget_notes(tx: RunTransaction, run: str) -> None:
    tx.db.execute(
        "DELETE FROM run_note WHERE run = ?1 AND NOT EXISTS (SELECT 1 FROM run WHERE id = ?1)",
        (run,),
    )


def keep_output(handler: Handler, tx: RunTransaction, command: ReportAttempt) -> object:
    """Stores the output of a failed attempt, which is the notebook with the cells that were
    executed."""
    has_failed = command.state in (AttemptState.FAILED, AttemptState.TIMED_OUT)
    if command.output is None or not has_failed:
        return handler(tx, command)
    if command.output.encoding != "notebook":
        return handler(tx, command)
    live = tx.db.one(
        "SELECT run, task FROM attempt WHERE session = ? AND n = ? AND ended IS NULL",
        (command.session, command.n),
    )
    answer = handler(tx, command)
    if live is not None:
        value = command.output
        tx.db.execute(
            "INSERT OR REPLACE INTO output (run, task, encoding, data, blob, size)"
            " VALUES (?, ?, ?, ?, ?, ?)",
            (*live, value.encoding, value.data, value.blob, value.size),
        )
    return answer


OF_RUNS = Subject(
    wraps=[
        after_start(keep_notes, lambda graph: graph.notes, *STARTING),
        after_start_by_task(keep_notes),
        after_deletion(forget_notes),
        around(keep_output, ReportAttempt, ReportAttempt2),
    ],
)
OF_EVENTS = Subject(wraps=[after_start(keep_notes, lambda graph: graph.notes, FireEvent)])
