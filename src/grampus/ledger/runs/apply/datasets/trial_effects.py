"""Marks the real runs and backfills that a trial has set going, so that they change no dataset.

A definition doesn't show what its tasks do with the client, so such a run starts, and only the
change is refused. A private copy would let it pass for a real success. Whatever it starts is marked
too, and a retry by somebody else removes the mark.
"""

from __future__ import annotations

from grampus.ids import BACKFILL_PREFIX
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_rows import trial_behind, trial_of
from grampus.storage.sqlite import Database


def event_id(event: int) -> str:
    """A waiting event has a mark of its own, because its sender can be deleted."""
    return f"event {event}"


def record_cause(tx: RunTransaction, id: str, cause: str) -> None:
    """Call it when a run or a backfill begins or continues. `cause` is another one, or ""."""
    db = tx.db
    trial = cause and (trial_of(db, cause) or trial_behind(db, cause))
    if trial and not trial_of(db, id):
        db.execute("INSERT OR REPLACE INTO trial_effect VALUES (?, ?)", (id, trial))
    else:
        db.execute("DELETE FROM trial_effect WHERE id = ?", (id,))


def record_retry(tx: RunTransaction, run: str, by: str, is_owned: bool) -> None:
    """`by` may be the run's backfill. `is_owned` is True if its parent retries it."""
    owner = tx.db.value("SELECT owner FROM origin WHERE run = ?", (run,))
    sender = tx.actor.run if tx.actor is not None else ""
    record_cause(tx, run, owner if owner and (is_owned or by == owner) else sender)


def forget_deleted_backfills(db: Database) -> None:
    db.execute(
        f"DELETE FROM trial_effect WHERE id GLOB '{BACKFILL_PREFIX}*' AND NOT EXISTS (SELECT 1"
        " FROM backfill b WHERE b.id = trial_effect.id)"
    )


def forget_effect(db: Database, id: str) -> None:
    db.execute("DELETE FROM trial_effect WHERE id = ?", (id,))
