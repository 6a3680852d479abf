"""Keeps the events that a pause or an error has stopped, until they are replayed or dropped."""

from __future__ import annotations

from functools import partial

from grampus.ledger import meta_rows
from grampus.ledger.apply_versions import REFUSED_EVENTS_VERSION
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.rows import event_rows
from grampus.ledger.runs.apply.rows.event_rows import (
    EVENT_SIZE,
    Stage,
    advance_group,
    backlog_size,
    recount,
    set_outcome,
    set_stage,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows import kept_ticks
from grampus.ledger.runs.apply.workflows.schedules import Outcome
from grampus.ledger.runs.events import EventsReady
from grampus.ledger.topics.commands import MAX_SETTLED, SettleEvents
from grampus.ledger.topics.events import TopicEventTaken
from grampus.ledger.topics.previous_release import make_room
from grampus.ledger.topics.publishing import MAX_BACKLOG_BYTES, release_event

_KEPT = """
SELECT event FROM event_start INDEXED BY event_start_kept
WHERE schedule = ? AND stage = 'kept' AND event BETWEEN ? AND ? ORDER BY event LIMIT ?
"""
#: The events that a schedule has kept, and for which no other schedule waits.
_NO_LONGER_CHARGED = """
is_charged AND revision IN (SELECT event FROM event_start WHERE schedule = ? AND stage = 'kept')
AND NOT EXISTS (SELECT 1 FROM event_start s WHERE s.event = revision AND s.outcome = 'waiting'
    AND s.is_charged)
"""


def set_aside(tx: RunTransaction, at: int, schedule: str, event: int, outcome: Outcome) -> None:
    """Holds an event whose outcome is `waiting`, and keeps any other."""
    stage = Stage.HELD if outcome.kind == "waiting" else Stage.KEPT
    is_charged = stage is Stage.HELD and backlog_size(tx, schedule, stage) >= MAX_BACKLOG_BYTES
    event_rows.set_aside(tx.db, outcome.kind, outcome.reason, at, is_charged, schedule, event)
    set_stage(tx, schedule, event, stage)
    if stage is Stage.KEPT and tx.version < REFUSED_EVENTS_VERSION:
        drop = partial(_drop, tx, at, schedule)
        if last := make_room(tx, schedule, MAX_BACKLOG_BYTES, MAX_SETTLED, drop):
            _alert(tx, at, schedule, last)


def settle_events(tx: RunTransaction, command: SettleEvents) -> list[int] | Refusal:
    db, at, schedule = tx.db, command.at, command.name
    wanted = schedule, command.first, command.last, MAX_SETTLED
    events = [event for (event,) in db.query(_KEPT, wanted)]
    ticks = [] if events else kept_ticks.read_kept(db, *wanted)
    if not command.discards:
        if ticks and not db.one("SELECT 1 FROM follower WHERE schedule = ?", (schedule,)):
            return Refusal("conflict", f"{schedule} follows no workflow: give it an `after` first")
        if events and not db.one("SELECT 1 FROM topic_schedule WHERE schedule = ?", (schedule,)):
            return Refusal("conflict", f"{schedule} follows no topic: give it an `event` first")
        if db.value("SELECT paused FROM schedule WHERE workflow = ?", (schedule,)):
            text = f"{schedule} is paused. Resume it first: grampus schedule resume {schedule}"
            return Refusal("conflict", text)
    discarded = Outcome("skipped", f"discarded by {command.by}")
    for _, tick in ticks:
        if command.discards:
            kept_ticks.drop_tick(tx, at, schedule, tick, discarded)
        else:
            kept_ticks.replay_tick(tx, at, schedule, tick)
    for event in events:
        if command.discards:
            _drop(tx, at, schedule, event, discarded)
        else:
            _set_outcome(tx, at, schedule, event, Outcome("waiting"))
    tx.emit(EventsReady, at=at, keep=False, schedule=schedule)
    return events or [event for event, _ in ticks]


def expire_events(tx: RunTransaction, at: int, before: int) -> None:
    """Drops some of the events that were kept before that time."""
    expired = tx.db.query(
        "SELECT schedule, event FROM event_start INDEXED BY event_start_kept_by_time"
        " WHERE stage = 'kept' AND at < ? ORDER BY at, schedule, event LIMIT ?",
        (before, MAX_SETTLED),
    )
    why = "expired without a run, because nobody replayed it for as long as runs are kept"
    for schedule, event in expired:
        _drop(tx, at, schedule, event, Outcome("failed", why))
    for schedule, newest in dict(expired).items():
        _alert(tx, at, schedule, newest)
    kept_ticks.expire_ticks(tx, at, before, why, MAX_SETTLED)


def keep_waiting(tx: RunTransaction, at: int, schedule: str, reason: str) -> None:
    """Keeps all events that wait for a schedule, which has lost its topic."""
    db = tx.db
    sql = "SELECT max(event) FROM event_start WHERE schedule = ? AND outcome = 'waiting'"
    if (newest := db.value(sql, (schedule,))) is None:
        return
    event_rows.keep_waiting(db, reason, at, schedule)
    recount(tx, schedule)
    size = f"SELECT coalesce(sum({EVENT_SIZE}), 0) FROM topic_event WHERE {_NO_LONGER_CHARGED}"
    meta_rows.add_to(db, "topic_bytes", -db.value(size, (schedule,)))
    db.execute(f"UPDATE topic_event SET is_charged = 0 WHERE {_NO_LONGER_CHARGED}", (schedule,))
    _alert(tx, at, schedule, newest)


def _drop(tx: RunTransaction, at: int, schedule: str, event: int, outcome: Outcome) -> None:
    group = _set_outcome(tx, at, schedule, event, outcome)
    release_event(tx, event)
    advance_group(tx, at, schedule, group)


def _set_outcome(tx: RunTransaction, at: int, schedule: str, event: int, outcome: Outcome) -> str:
    """Returns the event's group."""
    set_stage(tx, schedule, event, Stage.NONE)
    group: str = set_outcome(tx.db, outcome.kind, outcome.reason, at, schedule, event)
    return group


def _alert(tx: RunTransaction, at: int, schedule: str, event: int) -> None:
    """`alerts.start_alerts` reports the event's reason."""
    tx.emit(TopicEventTaken, at=at, keep=False, schedule=schedule, event=event, outcome="failed")
