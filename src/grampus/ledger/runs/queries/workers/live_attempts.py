"""Reads the attempts that have not ended, by worker."""

from __future__ import annotations

from itertools import groupby

from grampus.domain.access.visible import Visible
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Notebook
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.views import LiveAttemptView, WorkerAttemptsView
from grampus.storage.sqlite import Database

#: Maximum number of attempts that are listed for each worker.
MAX_PER_WORKER = 20

_LIVE = """
SELECT s.id, s.name, total, a.run, r.workflow, r.version, a.task, a.attempt,
    CASE WHEN s.silent IS NOT NULL THEN 'UNREACHABLE' ELSE a.state END, a.started
FROM (
    SELECT session AS worker, n AS number,
        row_number() OVER (PARTITION BY session ORDER BY n) AS place,
        count(*) OVER (PARTITION BY session) AS total
    FROM attempt WHERE ended IS NULL {only}
)
JOIN attempt a ON a.session = worker AND a.n = number
JOIN session s ON s.id = worker
JOIN run r ON r.id = a.run
WHERE place <= ? ORDER BY worker, number
"""

#: This query reads the live attempts first, because they are few, while a run can have thousands of
#: ended attempts.
_BY_TOKEN = """
SELECT a.run, r.workflow, r.version, a.task, a.attempt, a.state, a.started
FROM attempt a INDEXED BY attempt_live JOIN run r ON r.id = a.run
WHERE a.ended IS NULL AND a.run = ? AND a.token = ?
"""


def find_live_attempt(
    db: Database, graphs: GraphCache, run: str, fencing_token: int
) -> LiveAttemptView | None:
    """Returns the attempt of this run with this fencing token, or None if it has ended."""
    row = db.one(_BY_TOKEN, (run, fencing_token))
    if row is None:
        return None
    run, workflow, version, task, attempt, state, started = row
    graph = graphs.get(db, workflow, version)
    assert graph is not None
    found = graph.task(task)
    only_reads = found.only_predicts
    note = found.action.path if isinstance(found.action, Notebook) else None
    return LiveAttemptView(
        run, workflow, graph.label(task), attempt, AttemptState(state), started, only_reads,
        note is not None, note or "", found.group, found.endpoint is not None,
    )  # fmt: skip


def read_live_attempts(
    db: Database, graphs: GraphCache, visible: Visible
) -> list[WorkerAttemptsView]:
    """Returns the workers that have live attempts, each with its oldest live attempts."""
    is_visible = f"{visible.sql('workflow')} AND {visible.run_sql()}"
    only = f"AND (SELECT {is_visible} FROM run WHERE id = attempt.run)"
    rows = db.query(_LIVE.format(only="" if visible.is_all else only), (MAX_PER_WORKER,))
    found = []
    for (session, worker, total), group in groupby(rows, lambda row: row[:3]):
        attempts = []
        for *_, run, workflow, version, task, attempt, state, started in group:
            graph = graphs.get(db, workflow, version)
            assert graph is not None
            name = graph.label(task)
            attempts.append(
                LiveAttemptView(run, workflow, name, attempt, AttemptState(state), started)
            )
        found.append(WorkerAttemptsView(session, worker, total, tuple(attempts)))
    return found
