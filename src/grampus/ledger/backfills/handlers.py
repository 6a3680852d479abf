"""What backfills add to the deletion of workflows and runs."""

from __future__ import annotations

from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import DeleteWorkflow, Retain

#: How many ticks of finished backfills one `Retain` deletes.
MAX_DELETED_TICKS = 5_000


def refuse_unfinished(tx: RunTransaction, command: DeleteWorkflow) -> Refusal | None:
    unfinished = tx.db.value(
        "SELECT id FROM backfill WHERE workflow = ? AND ended IS NULL ORDER BY seq LIMIT 1",
        (command.name,),
    )
    if unfinished is not None:
        text = f"{unfinished} of {command.name} is not finished: cancel it first"
        return Refusal("conflict", text)
    return None


def forget_oldest(tx: RunTransaction, command: Retain) -> None:
    """Deletes the oldest finished backfill. It is kept as long as its runs, which may be
    retried."""
    oldest = tx.db.value(
        "SELECT id FROM backfill WHERE ended < ? AND NOT EXISTS"
        " (SELECT 1 FROM origin WHERE owner = backfill.id AND owner != '')"
        " ORDER BY ended, id LIMIT 1",
        (command.before,),
    )
    if oldest is not None:
        tx.db.execute(
            "DELETE FROM backfill_tick WHERE backfill = ?1 AND tick IN (SELECT tick"
            " FROM backfill_tick WHERE backfill = ?1 ORDER BY tick LIMIT ?2)",
            (oldest, MAX_DELETED_TICKS),
        )
        if tx.db.one("SELECT 1 FROM backfill_tick WHERE backfill = ?", (oldest,)) is None:
            tx.db.execute("DELETE FROM backfill WHERE id = ?", (oldest,))
