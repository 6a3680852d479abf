"""Records which heartbeats fail, so that any server can report them. The leader proposes a command
only when a heartbeat begins to fail or works again."""

from __future__ import annotations

from grampus.ledger.heartbeat_calls.commands import ReportHeartbeat
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.events import Event

#: Maximum length of an error, in characters.
MAX_ERROR = 500


class HeartbeatChanged(Event, frozen=True, tag="heartbeat.changed", kw_only=True):
    """A heartbeat fails, or works again. This event is published, but not stored."""

    connection: str


def report_heartbeat(tx: RunTransaction, command: ReportHeartbeat) -> str | Refusal:
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    if command.error:
        tx.db.execute(
            "INSERT INTO heartbeat_failure (connection, since, error) VALUES (?1, ?2, ?3)"
            " ON CONFLICT (connection) DO UPDATE SET error = ?3",
            (command.connection, command.at, command.error[:MAX_ERROR]),
        )
    else:
        tx.db.execute("DELETE FROM heartbeat_failure WHERE connection = ?", (command.connection,))
    tx.emit(HeartbeatChanged, at=command.at, keep=False, connection=command.connection)
    return "told"
