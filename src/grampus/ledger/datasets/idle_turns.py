"""Gives turns a deadline, because a task can wait for another run without Grampus knowing."""

from __future__ import annotations

from grampus.ledger.datasets.commands import ExpireTurns
from grampus.ledger.datasets.turns import ACTIVE_USERS, READY_TASKS, give_way, update_queues
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.ordering import FindGraph
from grampus.ledger.runs.dataset_flow.turns import Turns, held_by
from grampus.ledger.runs.dataset_rows import read_writer, trial_of
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: How long a run without a `timeout` keeps a turn that it doesn't use while others wait, in ms.
MAX_IDLE_MS = 24 * 3_600_000
_IDLE = """
SELECT h.run FROM dataset_hold h CROSS JOIN run r ON r.id = h.run WHERE r.expires IS NULL
GROUP BY h.run HAVING max(h.at) <= ?
"""
#: The atomic holders whose sub-runs of a workflow are all in its queue.
_QUEUED_SUB_RUNS = """
WITH RECURSIVE family (holder, id) AS (
    SELECT run, run FROM dataset_hold WHERE run IN (SELECT run FROM atomic_run)
    UNION SELECT holder, child FROM family CROSS JOIN sub_run ON run = id
)
SELECT holder, workflow FROM family CROSS JOIN run USING (id) WHERE ended IS NULL
GROUP BY holder, workflow HAVING min(state = 'QUEUED')
"""
_WHY = (
    "it hadn't written for a day, and another run was waiting. To keep the turn for longer, give"
    " the workflow a `timeout`"
)


def _find_overdue(db: Database, find_graph: FindGraph, now: int) -> dict[str, str]:
    """Returns the runs that have to give way, each with the reason."""
    idle = {run for (run,) in db.query(_IDLE, (now - MAX_IDLE_MS,)) if not _is_in_use(db, run)}
    queued = set(db.query(_QUEUED_SUB_RUNS))
    turns, found = Turns(db, find_graph), dict[str, str]()
    for (run,) in db.query(ACTIVE_USERS) if idle or queued else ():
        workflow, version = db.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
        graph = find_graph(workflow, version)
        assert graph is not None
        for index, *_ in db.query(READY_TASKS, (run,)):
            for _, holder in turns.blockers(run, graph, index):
                if holder in idle:
                    found[holder] = _WHY
                elif (holder, workflow) in queued:
                    found[holder] = f"its sub-run was queued behind run {run}, which waited for it"
    return found


def _is_in_use(db: Database, holder: str) -> bool:
    return any(read_writer(db, name, trial_of(db, holder)) for name in held_by(db, holder))


def next_turn_expiry(queries: RunQueries, now: int) -> ExpireTurns | None:
    db = queries.database
    with db.transaction():
        is_due = _find_overdue(db, queries.graph, now)
    return ExpireTurns(now) if is_due else None


def expire_turns(tx: RunTransaction, command: ExpireTurns) -> None:
    changed = set[str]()
    for run, why in _find_overdue(tx.db, tx.find_graph, command.at).items():
        changed |= give_way(tx, run, why)
    update_queues(tx, command.at, changed)
