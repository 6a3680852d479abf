"""Queries about tasks that check a condition repeatedly until it is met."""

from __future__ import annotations

from typing import NamedTuple

from grampus.ledger.runs.queries.queries import RunQueries


class LookTimes(NamedTuple):
    """The time limits that the leader needs to end such tasks."""

    #: Tasks whose time limit is reached and that have no attempt, as (run, index of the task).
    over: tuple[tuple[str, int], ...]
    #: When the next time limit is reached, in wall ms; None if there is no other.
    next_due: int | None


def look_times(queries: RunQueries, now: int, limit: int) -> LookTimes:
    """Returns at most `limit` tasks whose time limit is reached."""
    db = queries.database
    over = db.query(
        "SELECT l.run, l.idx FROM look l LEFT JOIN task_run t ON t.run = l.run AND t.idx = l.idx"
        " LEFT JOIN element e ON e.run = l.run AND e.idx = l.idx WHERE l.due <= ?"
        " AND coalesce(t.state, e.state) IN ('READY', 'RETRYING') ORDER BY l.due LIMIT ?",
        (now, limit),
    )
    next_due = db.value("SELECT min(due) FROM look WHERE due > ?", (now,))
    return LookTimes(tuple((run, index) for run, index in over), next_due)


def read_look(queries: RunQueries, run: str, index: int) -> tuple[int, str] | None:
    """Returns the time limit of a task in wall ms, and the report of its last attempt. Returns None
    if the task checks no condition now."""
    row = queries.database.one("SELECT due, seen FROM look WHERE run = ? AND idx = ?", (run, index))
    return None if row is None else (row[0], row[1])
