"""Stores the newest events, so that a program that listens to a topic misses none when it connects
again.

Each event is stored, even if no program listens, because the ledger does not know which programs
will connect later. The oldest events of all topics are deleted first. The limit is a size and not
an age, so that a wrong clock deletes nothing.
"""

from __future__ import annotations

from grampus.ledger import meta_rows
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.rows.event_rows import EVENT_OVERHEAD
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.topics.commands import PublishEvent
from grampus.ledger.topics.publishing import publish_event

#: Maximum size of all stored events in bytes. Each counts EVENT_OVERHEAD more.
MAX_LOG_BYTES = 16 * 1024 * 1024


def publish_and_keep(tx: RunTransaction, command: PublishEvent) -> tuple[int, bool] | Refusal:
    answer = publish_event(tx, command)
    if isinstance(answer, tuple) and answer[1]:
        tx.db.execute(
            "INSERT INTO topic_log (revision, topic, at, data) VALUES (?, ?, ?, ?)",
            (answer[0], command.topic, command.at, command.data),
        )
        _delete_oldest(tx, len(command.data) + EVENT_OVERHEAD)
    return answer


def _delete_oldest(tx: RunTransaction, added: int) -> None:
    db = tx.db
    size: int = db.value("SELECT value FROM meta WHERE key = 'topic_log_bytes'") + added
    gone = None
    while size > MAX_LOG_BYTES:
        gone, length = db.one(
            "DELETE FROM topic_log WHERE revision = (SELECT min(revision) FROM topic_log)"
            " RETURNING revision, length(data)"
        )
        size -= length + EVENT_OVERHEAD
    meta_rows.set_value(db, "topic_log_bytes", size)
    if gone is not None:
        meta_rows.set_value(db, "topic_log_gone", gone)
