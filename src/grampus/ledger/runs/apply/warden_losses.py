"""Keeps a failing warden from using up the `max_lost` of its tasks.

Nobody can tell whether a task has killed its warden, so only the first few losses are free.
"""

from __future__ import annotations

from grampus.domain.cluster.worker_trouble import WARDEN_DIED
from grampus.domain.flow.elements import task_index
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import AttemptState
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ReportAttempt
from grampus.ledger.runs.graph import Graph

MAX_FREE_LOSSES = 3


def is_free_loss(
    tx: RunTransaction, command: ReportAttempt, graph: Graph, run: str, index: int
) -> bool:
    if command.error != WARDEN_DIED or command.state != AttemptState.LOST:
        return False
    task = graph.task(index)
    # A task with `max_lost: 0` must not run twice, and the others have their own rules.
    has_own_rules = graph.is_airflow or task.endpoint or task_index(index) in graph.gangs
    if not task.max_lost or has_own_rules:
        return False
    earlier: int = tx.db.value(
        "SELECT count(*) FROM attempt WHERE run = ? AND task = ? AND error = ?",
        (run, index, ReasonCode.LOST_WITH_WARDEN.text(WARDEN_DIED)),
    )
    return earlier < MAX_FREE_LOSSES
