"""Writes the warnings of runs."""

from __future__ import annotations

from grampus.domain.flow.elements import task_index
from grampus.domain.run_warnings import MAX_RUN_WARNINGS, MAX_TASK_WARNINGS, TOO_MANY_WARNINGS
from grampus.ledger.runs.apply.transaction import RunTransaction

WHOLE_RUN = -1
_PARENT = "SELECT owner, idx FROM origin WHERE run = ? AND owner != ''"
_OF_SUB_RUN = "its sub-run has warnings: grampus run show {}"


def add_warning(
    tx: RunTransaction,
    run: str,
    text: str,
    *,
    index: int | None = None,
    attempt: int = 0,
    counts: bool = True,
) -> None:
    """Adds a warning about the task or element `index`, or about the whole run. If the task has
    that warning already, `counts` says whether this is another occurrence."""
    definition = tx.db.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
    if definition is None:
        return
    graph = tx.graph(*definition)
    task, label = (WHOLE_RUN, "") if index is None else (task_index(index), graph.label(index))
    rows = tx.db.query("SELECT task, text, number FROM run_warning WHERE run = ?", (run,))
    known = {(row[0], row[1]): row[2] for row in rows}
    if (task, text) not in known:
        if len(known) >= MAX_RUN_WARNINGS:
            task, label, attempt, text = WHOLE_RUN, "", 0, TOO_MANY_WARNINGS
        elif sum(other == task for other, _ in known) >= MAX_TASK_WARNINGS:
            text = TOO_MANY_WARNINGS
    if (task, text) not in known:
        tx.db.execute(
            "INSERT INTO run_warning VALUES (?, ?, ?, ?, ?, ?, 1)",
            (run, max(known.values(), default=-1) + 1, task, label, attempt, text),
        )
    elif counts:
        sql = "UPDATE run_warning SET count = count + 1 WHERE run = ? AND number = ?"
        tx.db.execute(sql, (run, known[task, text]))
    if not known:
        _tell_parent(tx, run)


def _tell_parent(tx: RunTransaction, run: str) -> None:
    """The texts stay with the sub-run, because viewers of the parent may have no role on it."""
    if (parent := tx.db.one(_PARENT, (run,))) is not None:
        add_warning(tx, parent[0], _OF_SUB_RUN.format(run), index=parent[1])


def withdraw_warning(tx: RunTransaction, run: str, index: int, beginning: str) -> None:
    """Removes those warnings of a task that begin with a text, because they no longer hold."""
    removed = tx.db.query(
        "DELETE FROM run_warning WHERE run = ? AND task = ? AND instr(text, ?) = 1 RETURNING 1",
        (run, task_index(index), beginning),
    )
    if removed and not tx.db.one("SELECT 1 FROM run_warning WHERE run = ?", (run,)):
        owner, task = tx.db.one(_PARENT, (run,)) or ("", None)
        if task is not None:
            withdraw_warning(tx, owner, task, _OF_SUB_RUN.format(run))


def copy_warnings(tx: RunTransaction, source: tuple[str, int], run: str, index: int) -> None:
    """Gives a task the warnings that belong to the result which it takes from another run."""
    sql = "SELECT text FROM run_warning WHERE run = ? AND task = ? ORDER BY number"
    for (text,) in list(tx.db.query(sql, source)):
        add_warning(tx, run, text, index=index)
