"""Stores which versions of notes a run executes. A run keeps the versions with which it began. It
also keeps executed notebooks in which a cell has failed."""

from __future__ import annotations

from grampus.domain.run import AttemptState, Value
from grampus.domain.workflow import Notebook
from grampus.ledger.runs.apply.rows import result_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ReportAttempt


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


def find_failed_notebook(tx: RunTransaction, report: ReportAttempt) -> tuple[str, int] | None:
    """Returns the run and task of a live attempt that has failed with a notebook as its output."""
    has_failed = report.state in (AttemptState.FAILED, AttemptState.TIMED_OUT)
    if report.output is None or not has_failed or report.output.encoding != "notebook":
        return None
    live: tuple[str, int] | None = tx.db.one(
        "SELECT run, task FROM attempt WHERE session = ? AND n = ? AND ended IS NULL",
        (report.session, report.n),
    )
    return live


def keep_output(tx: RunTransaction, run: str, task: int, value: Value) -> None:
    """Stores the output of a failed attempt, which is the notebook with the cells that were
    executed."""
    result_rows.put_output(tx.db, run, task, value.encoding, value.data, value.blob, value.size)
