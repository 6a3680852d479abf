"""Handler that creates the run of an event, or records why there is none.

A schedule processes its events in their order, and each of them once: every command names the
oldest waiting event. So an event starts only one run even if two leaders evaluate it. An event
that its group has held comes a second time, and only keeps the order of that group then.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.reason_codes import ReasonCode
from grampus.domain.schedules.defaults import overlap_of
from grampus.domain.schedules.schedule_names import find_schedule, workflow_of
from grampus.domain.workflow import Schedule, ScheduleOverlap
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.held_versions import why_held
from grampus.ledger.runs.apply.rows.event_rows import (
    Stage,
    advance_group,
    count_repetition,
    delete_start,
    first_in_group,
    runs_of_group,
    set_group,
    set_run,
    set_stage,
)
from grampus.ledger.runs.apply.rows.started_rows import record_start
from grampus.ledger.runs.apply.runs import cancel_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.queued_starts import start_or_queue
from grampus.ledger.runs.apply.workflows.schedules import MAX_CANCELLED_RUNS, Outcome
from grampus.ledger.runs.commands import CancelRun, SubmitRun
from grampus.ledger.topics.commands import FireEvent, FireInGroup
from grampus.ledger.topics.events import TopicEventTaken
from grampus.ledger.topics.kept_events import set_aside
from grampus.ledger.topics.publishing import release_event

_MAX_SHIFT_MS = 100
#: An event that is due doesn't hold up the others, because its group is known.
_NEXT = """
SELECT event, topic, received, grp, stage FROM event_start INDEXED BY event_start_ready
WHERE schedule = ? AND outcome = 'waiting' AND stage != 'held' AND (stage = '' OR event = ?)
ORDER BY event LIMIT 1
"""


class _Waiting(NamedTuple):
    topic: str
    received: int
    group: str = ""
    stage: str = Stage.NONE


def fire_in_group(tx: RunTransaction, command: FireInGroup) -> object:
    fire = command.fire
    if isinstance(waiting := _find_waiting(tx, fire), Refusal):
        return waiting
    if waiting.group != command.group:
        set_group(tx.db, command.group, fire.schedule, fire.event)
        advance_group(tx, fire.at, fire.schedule, waiting.group)
    return tx.apply(fire)


def fire_event(tx: RunTransaction, command: FireEvent) -> str | Refusal:
    db, at, schedule, event = tx.db, command.at, command.schedule, command.event
    if isinstance(waiting := _find_waiting(tx, command), Refusal):
        return waiting
    definition = find_schedule(tx.graph(workflow_of(schedule), command.version).workflow, schedule)
    assert definition is not None
    if isinstance(outcome := _decide(tx, command, waiting, definition), Refusal):
        return outcome
    if outcome.run:
        sender = db.value("SELECT sender FROM topic_event WHERE revision = ?", (event,))
        record_start(tx, outcome.run, sender)
    if outcome.kind in ("waiting", "paused", "failed"):
        set_aside(tx, at, schedule, event, outcome)
    else:
        if waiting.stage:
            set_stage(tx, schedule, event, Stage.NONE)
        _record(tx, command, outcome)
        if waiting.group and (
            definition.overlap != "queue" or not runs_of_group(tx, schedule, waiting.group)
        ):
            advance_group(tx, at, schedule, waiting.group)
    release_event(tx, event)
    tx.emit(
        TopicEventTaken, at=at, keep=False, schedule=schedule, event=event, outcome=outcome.kind,
        made=outcome.run,
    )  # fmt: skip
    return outcome.kind


def _find_waiting(tx: RunTransaction, command: FireEvent) -> _Waiting | Refusal:
    db, schedule = tx.db, command.schedule
    if db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    if db.value("SELECT version FROM schedule WHERE workflow = ?", (schedule,)) != command.version:
        return Refusal("conflict", f"{schedule} has another version")
    row = db.one(_NEXT, (schedule, command.event))
    if row is None or row[0] != command.event:
        return Refusal("conflict", f"the next event of {schedule} is another")
    return _Waiting(*row[1:])


def _decide(
    tx: RunTransaction, command: FireEvent, waiting: _Waiting, definition: Schedule
) -> Outcome | Refusal:
    schedule, event = command.schedule, command.event
    sql = "SELECT paused, paused_by FROM schedule WHERE workflow = ?"
    is_paused, paused_by = tx.db.one(sql, (schedule,))
    is_filtered = command.outcome == "skipped"
    if is_paused and not is_filtered:
        return Outcome("paused", f"schedule paused by {paused_by}")
    if command.params is None:
        return Outcome(command.outcome, command.reason)
    if held := why_held(tx, tx.graph(workflow_of(schedule), command.version)):
        return Outcome("failed", held)  # A skipped event couldn't be replayed.
    if waiting.group and (outcome := _apply_overlap(tx, command, waiting, overlap_of(definition))):
        return outcome
    tick = _free_tick(tx, schedule, waiting.received) if definition.followers else waiting.received
    submit = SubmitRun(
        command.at, command.run, workflow_of(schedule), command.version, command.params,
        f"event:{schedule}:{event}", 0, tick,
    )  # fmt: skip
    group = waiting.group if definition.overlap_by else ""
    return start_or_queue(
        tx,
        submit,
        schedule,
        event=(event, waiting.topic),
        group=group,
        planned=definition.followers,
    )


def _free_tick(tx: RunTransaction, schedule: str, tick: int) -> int:
    """Followers run once for a tick, so events of the same millisecond each need their own."""
    sql = "SELECT 1 FROM run_tick WHERE workflow = ? AND tick = ?"
    for _ in range(_MAX_SHIFT_MS):
        if not tx.db.one(sql, (workflow_of(schedule), tick)):
            return tick
        tick += 1
    sql = "SELECT max(tick) + 1 FROM run_tick WHERE workflow = ?"
    return int(tx.db.value(sql, (workflow_of(schedule),)))


def _apply_overlap(
    tx: RunTransaction, command: FireEvent, waiting: _Waiting, overlap: ScheduleOverlap
) -> Outcome | None:
    """Returns None if the event's group lets it start a run now."""
    at, schedule, event, group = command.at, command.schedule, command.event, waiting.group
    held = Outcome("waiting", f"waits for the earlier events of {group}")
    first, stage = first_in_group(tx, schedule, group)
    is_behind = 0 < first < event
    if is_behind and stage is Stage.KEPT:
        return held
    if overlap in ("cancel_old", "latest") and not is_behind:
        newer, stage = first_in_group(tx, schedule, group, after=event)
        if stage in (Stage.HELD, Stage.DUE):
            return Outcome("skipped", ReasonCode.SCHEDULE_OVERLAPS.text(f"event {newer} is newer"))
    if overlap == "cancel_old":
        for run in runs_of_group(tx, schedule, group, MAX_CANCELLED_RUNS):
            cancel_run(tx, CancelRun(at, run, f"overlap: event {event} is newer"))
    busy = [] if overlap == "allow" else runs_of_group(tx, schedule, group)
    if busy and overlap == "skip" and not is_behind:
        return Outcome("skipped", ReasonCode.SCHEDULE_OVERLAPS.text(f"run {busy[0]} is unfinished"))
    return held if busy or is_behind else None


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
        count_repetition(db, command.event, command.at, command.schedule, before[0])
        delete_start(db, *key)
    else:
        set_run(db, outcome.kind, outcome.run, outcome.reason, command.at, *key)
