"""Suspends and wakes drivers. The task of a suspended driver is RUNNING without an attempt."""

from __future__ import annotations

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.parking import SUSPENDED, Parked
from grampus.domain.run import TaskState
from grampus.ledger.runs.apply.rows.run_rows import RunRow, make_ready
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ReportAttempt
from grampus.ledger.runs.events import DriverSuspended
from grampus.ledger.runs.graph import Graph


def is_suspension(tx: RunTransaction, report: ReportAttempt, row: RunRow) -> bool:
    """Returns True if a driver has exited because it was told to."""
    if SUSPENDED not in report.exception or row.hard:
        return False
    sql = (
        "SELECT p.state FROM attempt a JOIN parked_driver p ON p.run = a.run AND p.token = a.token"
        " WHERE a.session = ? AND a.n = ?"
    )
    return bool(tx.db.value(sql, (report.session, report.n)) == Parked.LEAVING)


def suspend(tx: RunTransaction, at: int, row: RunRow, graph: Graph) -> None:
    """Wakes the driver again at once if an outcome has arrived while its process ended."""
    due = tx.db.value("SELECT min(due) FROM call WHERE run = ? AND end_order IS NULL", (row.id,))
    received = tx.db.value(
        "UPDATE parked_driver SET state = ?, resumes_at = received, due = ? WHERE run = ?"
        " RETURNING received",
        (Parked.SUSPENDED, due, row.id),
    )
    sql = "UPDATE task_run SET reason = ? WHERE run = ? AND idx = ?"
    tx.db.execute(sql, ("suspended until a call or timer ends", row.id, DRIVER))
    tx.emit(DriverSuspended, at=at, keep=False, run=row.id)
    if tx.db.value("SELECT ends FROM call_history WHERE run = ?", (row.id,)) > received:
        wake(tx, at, row, graph)


def wake(tx: RunTransaction, at: int, row: RunRow, graph: Graph) -> None:
    """Makes the driver READY if it is suspended."""
    sql = "SELECT state FROM parked_driver WHERE run = ?"
    if tx.db.value(sql, (row.id,)) != Parked.SUSPENDED:
        return
    sql = "UPDATE parked_driver SET state = ?, due = NULL WHERE run = ?"
    tx.db.execute(sql, (Parked.WOKEN, row.id))
    last = tx.db.value("SELECT attempt FROM task_run WHERE run = ? AND idx = ?", (row.id, DRIVER))
    make_ready(
        tx, at, row, graph, DRIVER, TaskState.RUNNING, attempt=last + 1, due=at,
        because="its wait is over",
    )  # fmt: skip


def forget_parking(tx: RunTransaction, run: str) -> None:
    tx.db.execute("DELETE FROM parked_driver WHERE run = ?", (run,))
