"""Handlers for schedules that start after other workflows.

A tick of such a schedule is due when the other workflows have succeeded, so ticks can become due in
any order. Each has its own row in `tick`, and starts at most one run.
"""

from __future__ import annotations

from typing import Any

from grampus.domain.schedules.schedule_names import name_range, schedules_of, workflow_of
from grampus.domain.workflow import Wait, Workflow
from grampus.ledger.commands import Refusal
from grampus.ledger.dates.period_runs import ask_for_periods
from grampus.ledger.following.commands import FireFollower
from grampus.ledger.runs.apply.rows import schedule_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.kept_ticks import note_outcome
from grampus.ledger.runs.apply.workflows.queued_starts import start_or_queue
from grampus.ledger.runs.apply.workflows.schedules import Outcome, record_tick
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.runs.former_names import present_name
from grampus.ledger.succeeded_ticks.apply import ask_for_task, name_in_data

#: The successes that a schedule has not processed.
UNSEEN = """
FROM follower f JOIN follower_name n ON n.schedule = f.schedule
JOIN data d ON d.name = n.name AND d.revision > f.seen
WHERE f.schedule = ? AND d.follows = 1
"""
#: A repair of the followed workflow reruns this tick itself.
_REPAIRED = """
SELECT 1 FROM backfill_dependent d CROSS JOIN backfill b ON b.id = d.backfill
WHERE d.tick = ? AND b.schedule = ?
"""
#: A backfill has run this tick, or is running it. A success that came from one has `follows = 0`.
_BACKFILLED = """
SELECT 1 FROM data WHERE name = ?1 AND tick = ?2 AND follows = 0 UNION ALL
SELECT 1 FROM run_tick t CROSS JOIN run r ON r.id = t.run CROSS JOIN backfill b ON b.id = t.backfill
WHERE t.workflow = ?3 AND t.tick = ?2 AND b.schedule = ?4 AND r.state NOT IN ('FAILED', 'CANCELLED')
"""


def fire_follower(tx: RunTransaction, command: FireFollower) -> str | Refusal:
    db, schedule = tx.db, command.schedule
    if db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    row = db.one(
        "SELECT s.version, s.paused, s.paused_by, f.seen FROM schedule s"
        " JOIN follower f ON f.schedule = s.workflow WHERE s.workflow = ?",
        (schedule,),
    )
    if row is None or row[0] != command.version:
        return Refusal("conflict", f"{schedule} has another version")
    if row[3] != command.seen or command.revision < command.seen:
        return Refusal("conflict", f"{schedule} has seen something else")
    answer = "passed"
    if command.tick is not None:
        outcome = _start(
            tx, command, command.tick, f"schedule paused by {row[2]}" if row[1] else ""
        )
        if isinstance(outcome, Refusal):
            return outcome
        note_outcome(tx, command.at, schedule, command.tick, outcome)
        answer = outcome.kind
    schedule_rows.set_seen(db, [(command.revision, schedule)])
    return answer


def _start(tx: RunTransaction, command: FireFollower, tick: int, paused: str) -> Outcome | Refusal:
    """Creates the run of a tick that has no outcome yet."""
    name = command.schedule
    if tx.db.one("SELECT 1 FROM tick WHERE workflow = ? AND tick = ?", (name, tick)) is not None:
        return Outcome("known")
    if tx.db.one(_REPAIRED, (tick, name)) is not None:
        return Outcome("known")
    values = name_in_data(name), tick, workflow_of(name), name
    if tx.db.one(_BACKFILLED, values) is not None:
        return Outcome("known")
    if paused:
        outcome: Outcome | Refusal = Outcome("paused", paused)
    elif command.params is None:
        outcome = Outcome("failed", command.reason)
    else:
        submit = SubmitRun(
            command.at, command.run, workflow_of(name), command.version, command.params,
            f"after:{name}:{tick}", 0, tick,
        )  # fmt: skip
        outcome = start_or_queue(tx, submit, name, planned=True)
    if isinstance(outcome, Outcome):
        record_tick(tx, command.at, name, tick, tick, 1, outcome)
    return outcome


def follow_workflows(tx: RunTransaction, at: int, workflow: str) -> None:
    """Stores which workflows the schedules of a workflow follow, from its newest version. Only
    later successes start runs. For a schedule that follows no workflow any more, the newest success
    that it has not processed is recorded as skipped, with the reason."""
    db = tx.db
    version = db.value("SELECT version FROM workflow WHERE name = ? AND deleted = 0", (workflow,))
    known = {}
    if version is not None:
        definition = tx.definition(workflow, version)
        known = schedules_of(definition)
        ask_for_tasks(tx, at, definition)
    following = {name: schedule.after for name, schedule in known.items() if schedule.after}
    for (name,) in db.query(
        "SELECT schedule FROM follower WHERE schedule = ?"
        " OR (schedule > ? AND schedule < ?) ORDER BY schedule",
        name_range(workflow),
    ):
        if name not in following:
            _leave_out_unseen(tx, at, name)
            schedule_rows.delete_follower(db, name)
        db.execute("DELETE FROM follower_name WHERE schedule = ?", (name,))
    for name, names in following.items():
        schedule_rows.add_follower(db, name, tx.batch.revision)
        db.executemany(
            "INSERT INTO follower_name (schedule, name) VALUES (?, ?)",
            [(name, each) for each in names],
        )


def ask_for_tasks(tx: RunTransaction, at: int, workflow: Workflow) -> None:
    """Makes the ledger record the successes of the tasks for which tasks of this workflow wait."""
    for task in workflow.tasks:
        if isinstance(task.action, Wait) and task.action.after is not None:
            name, _, awaited = present_name(tx.db, task.action.after).partition("/")
            if awaited:
                ask_for_task(tx, at, name, awaited)
            if task.action.period is not None:
                ask_for_periods(tx, name, awaited)


def _leave_out_unseen(tx: RunTransaction, at: int, schedule: str) -> None:
    found: Any = tx.db.one(f"SELECT max(d.tick), count(*) {UNSEEN}", (schedule,))
    tick, count = found
    if not count:
        return
    known = tx.db.one("SELECT 1 FROM tick WHERE workflow = ? AND tick = ?", (schedule, tick))
    if known is None:
        reason = "the schedule does not start after other workflows any more"
        record_tick(tx, at, schedule, tick, tick, count, Outcome("skipped", reason))
