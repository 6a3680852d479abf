"""What topics add to the commands that publish and delete."""

from __future__ import annotations

from grampus.ledger.runs.apply.rows import event_rows
from grampus.ledger.runs.apply.runs import MAX_DELETED_TICKS
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Retain
from grampus.ledger.topics import kept_events, publishing


def update_topics(tx: RunTransaction, at: int, workflow: str) -> None:
    """Updates which topics the schedules of a changed workflow follow."""
    publishing.follow_topics(tx, at, workflow, kept_events.keep_waiting)


def forget_outcomes(tx: RunTransaction, command: Retain) -> None:
    """Deletes old outcomes of events. They are kept as long as those of ticks."""
    kept_events.expire_events(tx, command.at, command.before)
    event_rows.delete_finished(tx.db, command.before, MAX_DELETED_TICKS)
