"""Records the runs that a task has started through the API or with an event. Sub-runs aren't among
them, because they belong to their parents."""

from __future__ import annotations

from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.storage.sqlite import Database

#: A run and all its sub-runs.
_FAMILY = (
    "WITH RECURSIVE family (id) AS (SELECT ?1"
    " UNION SELECT o.run FROM family CROSS JOIN origin o ON o.owner = id AND o.owner != '')"
)


def record_start(tx: RunTransaction, run: str, sender: str) -> None:
    """`sender` is the run whose task has started `run`, or ""."""
    if sender:
        tx.db.execute("INSERT OR IGNORE INTO started_run VALUES (?, ?)", (run, sender))


def read_started(db: Database, sender: str) -> list[str]:
    """Returns the runs that a run or its sub-runs have started, the newest first."""
    rows = db.query(
        f"{_FAMILY} SELECT r.id FROM family f CROSS JOIN started_run s ON s.sender = f.id"
        " CROSS JOIN run r ON r.id = s.run ORDER BY r.seq DESC",
        (sender,),
    )
    return [run for (run,) in rows]


def has_started(db: Database, sender: str, workflow: str, since: int) -> bool:
    """Returns True if a run or its sub-runs have started a workflow since a time in wall ms, or
    have sent it an event that is still waiting."""
    sql = "SELECT 1 FROM run WHERE id = ? AND workflow = ? AND created >= ?"
    if any(db.one(sql, (run, workflow, since)) for run in read_started(db, sender)):
        return True
    waiting = db.query(
        f"{_FAMILY} SELECT DISTINCT s.schedule FROM topic_event e CROSS JOIN event_start s"
        " ON s.event = e.revision AND s.outcome = 'waiting'"
        " WHERE e.at >= ?2 AND e.sender IN family",
        (sender, since),
    )
    return any(workflow_of(schedule) == workflow for (schedule,) in waiting)
