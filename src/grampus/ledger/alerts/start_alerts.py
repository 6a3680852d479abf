"""Reports runs that could not be created because the params from their schedule or event are
invalid. The sender of the event only learned that the event was received.

Such an alert about an event starts no run. Otherwise a run that publishes invalid events would be
started again by each of them.
"""

from __future__ import annotations

from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.alerts.commands import RUN_CHANNEL
from grampus.ledger.alerts.raising import find_channels, write_alert
from grampus.ledger.alerts.subjects import START
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import TickDone
from grampus.ledger.topics.events import TopicEventTaken


def report_start(tx: RunTransaction, event: TickDone | TopicEventTaken) -> None:
    """Reports a planned tick or an event that should have started a run."""
    if event.outcome != "failed":
        return
    if isinstance(event, TickDone):
        schedule, text = event.workflow, event.reason
    else:
        # Successive events with the same reason share one row.
        schedule = event.schedule
        topic, reason = tx.db.one(
            "SELECT topic, reason FROM event_start WHERE schedule = ? AND event <= ?"
            " ORDER BY event DESC LIMIT 1",
            (schedule, event.event),
        )
        text = f"event {event.event} of {topic}: {reason}"
        sql = "SELECT 1 FROM event_start WHERE schedule = ? AND event = ? AND stage = 'kept'"
        if tx.db.one(sql, (schedule, event.event)):
            text += f". After the fix, run: grampus schedule replay {schedule}"
    workflow = workflow_of(schedule)
    for channel in find_channels(tx, event.at, "failed", workflow):
        if isinstance(event, TickDone) or not channel.startswith(RUN_CHANNEL):
            write_alert(
                tx, event.at, channel, "failed", workflow=workflow, text=text,
                subject=f"{START}{schedule}",
            )  # fmt: skip
