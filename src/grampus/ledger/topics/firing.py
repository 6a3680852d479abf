"""Handler that creates the run of an event, or records why there is none.

A schedule processes its events in their order, and each of them once: every command names the
oldest waiting event. So an event starts only one run even if two leaders evaluate it.
"""

from __future__ import annotations

from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.apply_versions import RERUN_VERSION
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.rows.started_rows import record_start
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.queued_starts import start_or_queue
from grampus.ledger.runs.apply.workflows.schedules import Outcome
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.topics.commands import FireEvent
from grampus.ledger.topics.events import TopicEventTaken
from grampus.ledger.topics.publishing import release_event


def fire_event(tx: RunTransaction, command: FireEvent) -> str | Refusal:
    db, schedule = tx.db, command.schedule
    if db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    row = db.one("SELECT version, paused, paused_by FROM schedule WHERE workflow = ?", (schedule,))
    if row is None or row[0] != command.version:
        return Refusal("conflict", f"{schedule} has another version")
    next_ = db.one(
        "SELECT event, topic, received FROM event_start WHERE schedule = ?"
        " AND outcome = 'waiting' ORDER BY event LIMIT 1",
        (schedule,),
    )
    if next_ is None or next_[0] != command.event:
        return Refusal("conflict", f"the next event of {schedule} is another")
    if row[1]:
        outcome: Outcome | Refusal = Outcome("paused", f"schedule paused by {row[2]}")
    elif command.params is None:
        outcome = Outcome(command.outcome, command.reason)
    else:
        submit = SubmitRun(
            command.at, command.run, workflow_of(schedule), command.version, command.params,
            f"event:{schedule}:{command.event}", 0, next_[2],
        )  # fmt: skip
        outcome = start_or_queue(tx, submit, schedule, event=(command.event, next_[1]))
    if isinstance(outcome, Refusal):
        return outcome
    if outcome.run and tx.version >= RERUN_VERSION:
        sender = db.value("SELECT sender FROM topic_event WHERE revision = ?", (command.event,))
        record_start(tx, outcome.run, sender)
    _record(tx, command, outcome)
    return outcome.kind


def _record(tx: RunTransaction, command: FireEvent, outcome: Outcome) -> None:
    """Stores the outcome. Successive events without a run and with the same reason share one
    row."""
    db, key = tx.db, (command.schedule, command.event)
    before = db.one(
        "SELECT event, outcome, reason, run FROM event_start WHERE schedule = ? AND event < ?"
        " ORDER BY event DESC LIMIT 1",
        key,
    )
    if not outcome.run and before is not None and before[1:] == (outcome.kind, outcome.reason, ""):
        db.execute(
            "UPDATE event_start SET last = ?, count = count + 1, at = ?"
            " WHERE schedule = ? AND event = ?",
            (command.event, command.at, command.schedule, before[0]),
        )
        db.execute("DELETE FROM event_start WHERE schedule = ? AND event = ?", key)
    else:
        db.execute(
            "UPDATE event_start SET outcome = ?, run = ?, reason = ?, at = ?"
            " WHERE schedule = ? AND event = ?",
            (outcome.kind, outcome.run, outcome.reason, command.at, *key),
        )
    release_event(tx, command.event)
    tx.emit(
        TopicEventTaken, at=command.at, keep=False, schedule=command.schedule, event=command.event,
        outcome=outcome.kind, made=outcome.run,
    )  # fmt: skip
