"""Finds the runs that only wait for dates to write what they read.

Such a run has no place: it doesn't count for `max_active_runs`, `overlap` and a backfill's
`max_parallel`, so the dates that it waits for can always start. It goes on when there is room.
"""

from __future__ import annotations

from grampus.domain.reason_codes import ReasonCode
from grampus.storage.sqlite import Database

_FOR_DATES = f"w.kind = 'wait' AND {ReasonCode.AWAITS_DATES.sql('w.reason')}"
#: A dynamic run's function is task 0, and may keep its process while it waits for its calls.
_IS_BUSY = f"""
EXISTS (SELECT 1 FROM work w WHERE w.run = family.id AND NOT ({_FOR_DATES}))
OR EXISTS (SELECT 1 FROM run q WHERE q.id = family.id AND q.state IN ('QUEUED', 'CANCELLING'))
OR EXISTS (SELECT 1 FROM task_run t WHERE t.run = family.id AND t.state IN ('READY', 'RETRYING'))
OR EXISTS (SELECT 1 FROM element e WHERE e.run = family.id AND e.state IN ('READY', 'RETRYING'))
OR EXISTS (SELECT 1 FROM attempt a WHERE a.run = family.id AND a.ended IS NULL
    AND (a.task != 0 OR NOT EXISTS (SELECT 1 FROM call c WHERE c.run = family.id)))
"""
#: SQL condition for a row of `run`: with its sub-runs, it has such a wait and nothing else to do.
#: The second term is computed once, and spares the rest while nothing waits.
IS_WAITING = f"""(run.ruled AND EXISTS (SELECT 1 FROM work w WHERE {_FOR_DATES}) AND (
    WITH RECURSIVE family (id) AS (
        SELECT run.id UNION ALL SELECT s.child FROM family CROSS JOIN sub_run s ON s.run = family.id
    )
    SELECT max(EXISTS (SELECT 1 FROM work w WHERE w.run = family.id AND {_FOR_DATES}))
        AND NOT max({_IS_BUSY})
    FROM family
))"""
_WITH_PARENTS = f"""
WITH RECURSIVE up (id) AS (
    SELECT ? UNION ALL SELECT owner FROM up CROSS JOIN origin ON run = id WHERE owner != ''
)
SELECT run.id, run.workflow FROM up CROSS JOIN run ON run.id = up.id WHERE {IS_WAITING}
"""
_WAITS = f"""
WITH RECURSIVE family (id) AS (
    SELECT ? UNION ALL SELECT s.child FROM family CROSS JOIN sub_run s ON s.run = family.id
)
SELECT w.run, w.idx FROM family CROSS JOIN work w ON w.run = family.id WHERE {_FOR_DATES} LIMIT ?
"""


def find_waiting(db: Database, run: str) -> list[tuple[str, str]]:
    """Returns those of a run and its parents that only wait for dates, each with its workflow."""
    return list(db.query(_WITH_PARENTS, (run,)))


def find_waiting_readers(db: Database, run: str, limit: int) -> list[tuple[str, int]]:
    """Returns the tasks of a run and of its sub-runs that wait for dates, each with its run."""
    return list(db.query(_WAITS, (run, limit)))


def count_waiting(db: Database, backfill: str) -> int:
    sql = (
        "SELECT count(*) FROM backfill_tick t CROSS JOIN run ON run.id = t.run"
        f" WHERE t.backfill = ? AND t.state = 'OPEN' AND {IS_WAITING}"
    )
    return int(db.value(sql, (backfill,)))
