"""The handlers of topics and webhooks."""

from __future__ import annotations

from typing import Any

from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.runs import MAX_DELETED_TICKS
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ApplyWorkflow, ApplyWorkflow2, DeleteWorkflow, Retain
from grampus.ledger.subject import Subject, after
from grampus.ledger.topics import deliveries, firing, hooks, kept_events, log, publishing
from grampus.ledger.topics.commands import (
    DeleteHook,
    DeliverEvent,
    FireEvent,
    FireInGroup,
    PublishEvent,
    PutHook,
    PutHook2,
    RecordRefusals,
    SettleEvents,
)


def update_followed(tx: RunTransaction, command: Any, answer: object) -> None:
    """Updates which topics the schedules of the changed workflow follow."""
    if not isinstance(answer, Refusal):
        publishing.follow_topics(tx, command.at, command.name, kept_events.keep_waiting)


def forget_outcomes(tx: RunTransaction, command: Retain, answer: object) -> None:
    """Deletes old outcomes of events. They are kept as long as those of ticks."""
    kept_events.expire_events(tx, command.at, command.before)
    finished = "outcome != 'waiting' AND stage = ''"
    tx.db.execute(
        "DELETE FROM event_start WHERE (schedule, event) IN (SELECT schedule, event"
        f" FROM event_start WHERE at < ? AND {finished} ORDER BY at, schedule, event"
        " LIMIT ?)",
        (command.before, MAX_DELETED_TICKS),
    )


TOPICS = Subject(
    commands={
        PutHook: hooks.put_hook,
        DeleteHook: hooks.delete_hook,
        PublishEvent: publishing.publish_event,
        FireEvent: firing.fire_event,
    },
    wraps=[
        after(update_followed, ApplyWorkflow, ApplyWorkflow2, DeleteWorkflow),
        after(forget_outcomes, Retain),
        after(log.keep_event, PublishEvent),
    ],
)
DELIVERIES = Subject(
    commands={
        PutHook2: hooks.put_hook,
        RecordRefusals: deliveries.record_refusals,
        SettleEvents: kept_events.settle_events,
    },
    contains={DeliverEvent: deliveries.deliver, FireInGroup: firing.fire_in_group},
)
