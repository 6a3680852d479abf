"""Continues a try of an Airflow task in another attempt, without using a retry.

From a `HandOver` until the operator's code runs again, it doesn't matter how attempts end.
"""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.definition.polling import NOT_YET_EXIT
from grampus.domain.flow.elements import task_index
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import AttemptState, TaskState
from grampus.ledger.runs.airflow_waits import WaitRow, is_being_stopped
from grampus.ledger.runs.apply.flow import may_start
from grampus.ledger.runs.apply.maps import is_halted
from grampus.ledger.runs.apply.rows.run_rows import RunRow, make_ready
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ReportAttempt
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.retries import longest_wait

#: The try fails when more attempts than this have failed since the last `HandOver`.
MAX_CRASHES = 5
CRASH_DELAY_MS = 10_000
#: A try can have thousands of attempts. The ledger keeps this many of the first and of the last.
KEPT_ATTEMPTS = 20


def judge_report(
    tx: RunTransaction, report: ReportAttempt, row: RunRow, graph: Graph, index: int, wait: WaitRow
) -> tuple[ReportAttempt, bool]:
    """Returns the report as it is recorded, and whether the try continues."""
    if not wait.hand_over.phase or report.state in (AttemptState.SUCCEEDED, AttemptState.TIMED_OUT):
        return report, False
    is_planned = report.exit == NOT_YET_EXIT
    if (
        is_being_stopped(tx.db, graph, row.id, index)
        or is_halted(tx, row.id, index)
        or not may_start(row, graph, task_index(index))
    ):
        cancelled = replace(report, state=AttemptState.CANCELLED, error="")
        return cancelled if is_planned else report, False
    if is_planned:
        report = replace(report, state=AttemptState.SUCCEEDED, exit=0, error=wait.hand_over.reason)
    elif report.state == AttemptState.FAILED and wait.crashes >= MAX_CRASHES:
        return report, False
    error = ReasonCode.TRY_CONTINUES.text(report.error or "it was stopped")
    return replace(report, error=error), True


def go_on(
    tx: RunTransaction, report: ReportAttempt, row: RunRow, graph: Graph, index: int,
    attempt: int, wait: WaitRow,
) -> None:  # fmt: skip
    at, asked, has_crashed = report.at, wait.hand_over, report.state == AttemptState.FAILED
    tx.db.execute(
        "UPDATE airflow_wait SET phase = ?, holds = ?, crashes = ? WHERE run = ? AND idx = ?",
        (asked.phase, " ".join(asked.holds), wait.crashes + has_crashed, row.id, index),
    )
    if (old := attempt - KEPT_ATTEMPTS) > KEPT_ATTEMPTS:
        tx.db.execute(
            "DELETE FROM attempt WHERE run = ? AND task = ? AND attempt = ?"
            f" AND {ReasonCode.TRY_CONTINUES.sql('error')}",
            (row.id, index, old),
        )
        sql = "DELETE FROM outcome WHERE run = ? AND task = ? AND attempt = ?"
        tx.db.execute(sql, (row.id, index, old))
    # During a delay, others would take the places that it holds.
    delay = wait.crashes * CRASH_DELAY_MS if has_crashed and not asked.holds else 0
    due = min(max(at + delay, asked.due), at + longest_wait(graph.task(index)))
    make_ready(
        tx, at, row, graph, index, TaskState.RUNNING, attempt=attempt + 1, due=due,
        state=TaskState.RETRYING if due > at else TaskState.READY, reason=asked.reason,
        not_yet=True, keep=attempt <= KEPT_ATTEMPTS,
    )  # fmt: skip
