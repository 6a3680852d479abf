"""Apply version 15 drops a schedule's oldest kept events instead of refusing new ones."""

from __future__ import annotations

from collections.abc import Callable

from grampus.ledger.runs.apply.rows.event_rows import Stage, backlog_size
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.schedules import Outcome

_OLDEST = """
SELECT event FROM event_start INDEXED BY event_start_kept
WHERE schedule = ? AND stage = 'kept' ORDER BY event LIMIT 1
"""


def make_room(
    tx: RunTransaction, schedule: str, limit: int, most: int, drop: Callable[[int, Outcome], None]
) -> int:
    """Drops at `most` so many events, down to `limit` bytes. Returns the last one, or 0."""
    why = (
        f"dropped without a run, because the kept events exceed {limit >> 20} MiB. To"
        f" run the others: grampus schedule replay {schedule}"
    )
    oldest = 0
    for _ in range(most):
        if backlog_size(tx, schedule, Stage.KEPT) <= limit:
            break
        oldest = tx.db.value(_OLDEST, (schedule,))
        drop(oldest, Outcome("failed", why))
    return oldest
