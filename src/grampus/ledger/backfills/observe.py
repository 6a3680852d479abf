"""Updates backfills when their runs begin or end."""

from __future__ import annotations

from grampus.domain.run import RunState
from grampus.ledger.apply_versions import DATES_VERSION
from grampus.ledger.backfills.rows import CANCELLED, FAILED, OPEN, SUCCEEDED, set_tick, settle
from grampus.ledger.date_states.observe import follow_date
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import RunFinished, RunRetried, RunSubmitted
from grampus.ledger.subject import Subject, on_events
from grampus.ledger.succeeded_ticks.apply import RunTick, record_ticks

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
    newest = tx.db.value(
        "SELECT run FROM backfill_tick WHERE backfill = ? AND tick = ?", (id, tick)
    )
    if state == OPEN or newest == event.run:
        set_tick(tx, id, tick, event.run, state)
        settle(tx, event.at, id)


def _follow(
    tx: RunTransaction, event: RunSubmitted | RunFinished | RunRetried, of_run: RunTick
) -> None:
    if tx.version >= DATES_VERSION:
        follow_date(tx, event, of_run)
    if of_run.backfill:
        follow_run(tx, event, of_run)


def record_succeeded_ticks(tx: RunTransaction, events: list[object]) -> None:
    record_ticks(tx, events, _follow)


SUCCEEDED_TICKS = Subject(wraps=[on_events(record_succeeded_ticks)])
