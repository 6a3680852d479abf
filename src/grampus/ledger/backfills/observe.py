"""Updates backfills when their runs begin or end."""

from __future__ import annotations

from grampus.domain.run import RunState
from grampus.ledger.backfills.repair_rows import set_state_of_run
from grampus.ledger.backfills.rows import (
    CANCELLED,
    FAILED,
    OPEN,
    REPAIR,
    SUCCEEDED,
    set_tick,
    settle,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import RunFinished, RunRetried, RunSubmitted
from grampus.ledger.succeeded_ticks.apply import RunTick

_STATES = {
    RunState.SUCCEEDED: SUCCEEDED,
    RunState.FAILED: FAILED,
    RunState.CANCELLED: CANCELLED,
}


def follow_run(
    tx: RunTransaction, event: RunSubmitted | RunFinished | RunRetried, of_run: RunTick
) -> None:
    """Records that a run of a backfill has begun or ended. If another run has replaced it, it
    counts only if a user retries it."""
    state = _STATES[event.state] if isinstance(event, RunFinished) else OPEN
    id, tick = of_run.backfill, of_run.tick
    if tx.db.value("SELECT selected FROM backfill WHERE id = ?", (id,)) == REPAIR:
        if set_state_of_run(tx.db, id, event.run, state):
            settle(tx, event.at, id)
        return
    newest = tx.db.value(
        "SELECT run FROM backfill_tick WHERE backfill = ? AND tick = ?", (id, tick)
    )
    if state == OPEN or newest == event.run:
        set_tick(tx, id, tick, event.run, state)
        settle(tx, event.at, id)
