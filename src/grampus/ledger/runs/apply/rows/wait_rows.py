"""Ends the tries of Airflow tasks that have been handed over."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.ledger.runs.airflow_waits import read_wait
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.graph import Graph

_NO_CLEANUP = (
    "it ended while it was deferred, and its trigger had no chance to run `on_kill` or to clean up."
    " If it has started a job in another system, stop that job yourself"
)


def close_waits(tx: RunTransaction, graph: Graph, run: str, indexes: Iterable[int]) -> None:
    """A trigger that has seen the end of its task has left the phase "trigger"."""
    for index in indexes:
        if wait := read_wait(tx.db, graph, run, index):
            tx.db.execute("DELETE FROM airflow_wait WHERE run = ? AND idx = ?", (run, index))
            if wait.hand_over.phase == "trigger" and not wait.hand_over.is_timer:
                add_warning(tx, run, _NO_CLEANUP, index=index)
