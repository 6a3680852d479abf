"""Handlers for requests to webhooks: events with their headers and query, and refused requests."""

from __future__ import annotations

from grampus.domain.schedules.event_schedule import HOOK_TOPICS
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.rows import event_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.topics.commands import DeliverEvent, PublishEvent, RecordRefusals
from grampus.ledger.topics.events import DeliveriesRefused
from grampus.ledger.topics.publishing import keep_request

#: How many of the newest rows of a schedule are searched for a refusal with the same reason. It is
#: more than the number of reasons that a sender without credentials can cause.
_MERGED_ROWS = 20


def deliver(tx: RunTransaction, command: DeliverEvent) -> object:
    event = PublishEvent(command.at, command.topic, command.key, command.data)
    answer = tx.apply(event)
    if isinstance(answer, tuple) and answer[1]:
        keep_request(tx, answer[0], command.request)
    return answer


def record_refusals(tx: RunTransaction, command: RecordRefusals) -> str | Refusal:
    found = tx.db.one(
        "UPDATE hook SET refused = refused + ? WHERE name = ? RETURNING 1",
        (command.count, command.hook),
    )
    if found is None:
        return Refusal("not-found", f"there is no hook {command.hook}")
    # Another server may have recorded a newer refusal already.
    tx.db.execute(
        "UPDATE hook SET refused_at = ?, refusal = ? WHERE name = ? AND ifnull(refused_at, 0) <= ?",
        (command.at, command.reason, command.hook, command.at),
    )
    topic = HOOK_TOPICS + command.hook
    number = tx.emit(DeliveriesRefused, at=command.at, keep=False, hook=command.hook).revision
    followers = "SELECT schedule FROM topic_schedule WHERE topic = ? ORDER BY schedule"
    for (schedule,) in list(tx.db.query(followers, (topic,))):
        count = command.count + _take_earlier(tx, schedule, topic, command.reason)
        event_rows.add_refused(
            tx.db, (schedule, number, number, count, topic, command.reason, command.at, command.at)
        )
    return "recorded"


def _take_earlier(tx: RunTransaction, schedule: str, topic: str, reason: str) -> int:
    """Deletes the row with this reason since the newest accepted event, and returns its count or 0.
    So strangers cannot add more than one row for each reason."""
    newest = tx.db.query(
        "SELECT event, count, outcome, topic, reason FROM event_start WHERE schedule = ?"
        " ORDER BY event DESC LIMIT ?",
        (schedule, _MERGED_ROWS),
    )
    for event, count, outcome, *cause in list(newest):
        if outcome != "refused":
            break
        if cause == [topic, reason]:
            event_rows.delete_start(tx.db, schedule, event)
            return int(count)
    return 0
