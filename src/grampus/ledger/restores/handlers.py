"""Warns about the work of a restored snapshot, holds it, and applies an admin's decisions.

A held run is PAUSED, or becomes so when it leaves the queue. A tick that was due creates its run as
usual, and that run is held (`rows.held_rows`). What was paused in the snapshot is never held, so
releasing doesn't resume it.
"""

from __future__ import annotations

from grampus.domain.run import RunState
from grampus.ledger import meta_rows
from grampus.ledger.backfills.apply import steer_backfill
from grampus.ledger.backfills.commands import SteerBackfill
from grampus.ledger.commands import Refusal
from grampus.ledger.following.apply import UNSEEN
from grampus.ledger.restores.commands import DecideHeld, EndHold, MarkRestored, NotePeers
from grampus.ledger.restores.queries import HELD_BACKFILL, unfinished_runs
from grampus.ledger.restores.users import hold_hooks, hold_users, release_user
from grampus.ledger.runs.apply.control import pause_run, resume_run
from grampus.ledger.runs.apply.rows import held_rows
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.runs import end_cleanup
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import BeginLeadership, PauseRun, ResumeRun
from grampus.ledger.runs.flow_commands import EndCleanup


def mark_restored(tx: RunTransaction, command: MarkRestored) -> None:
    at = command.at
    tx.db.execute(
        "INSERT OR REPLACE INTO restore VALUES (1, ?, NULL, ?)",
        (tx.batch.revision, int(command.hold)),
    )
    for run in unfinished_runs(tx.db):
        held_rows.warn_of_repetition(tx, run.id, "it was unfinished in the restored snapshot")
        if command.hold and run.state in (RunState.QUEUED, RunState.RUNNING):
            _hold_run(tx, at, run.id, run.parent)
    _note_schedules(tx)
    tx.db.execute("DELETE FROM restored_backfill")
    for id, state in tx.db.query("SELECT id, state FROM backfill WHERE ended IS NULL ORDER BY seq"):
        tx.db.execute("INSERT INTO restored_backfill VALUES (?)", (id,))
        if command.hold and state == "RUNNING":
            steer_backfill(tx, SteerBackfill(at, id, "pause", held_rows.RESTORE))
    if command.hold:
        hold_users(tx, command)
        hold_hooks(tx)


def _note_schedules(tx: RunTransaction) -> None:
    """A schedule with `after` has no next tick. It inherits its upstream runs' ticks."""
    db = tx.db
    db.execute("DELETE FROM restored_schedule")
    db.execute(
        "INSERT INTO restored_schedule SELECT workflow, coalesce(next_tick, since) FROM schedule"
        " WHERE coalesce(next_tick, since) IS NOT NULL"
    )
    planned = db.value("SELECT min(first) FROM restored_schedule")
    running = db.value(
        "SELECT min(tick) FROM run WHERE state IN ('QUEUED', 'RUNNING', 'PAUSED')"
        " AND request NOT GLOB 'service *'"
    )
    for (name,) in db.query("SELECT schedule FROM follower ORDER BY schedule"):
        unseen = db.value(f"SELECT min(d.tick) {UNSEEN}", (name,))
        if ticks := [tick for tick in (planned, running, unseen) if tick is not None]:
            db.execute("INSERT OR REPLACE INTO restored_schedule VALUES (?, ?)", (name, min(ticks)))


def _hold_run(tx: RunTransaction, at: int, run: str, parent: str) -> None:
    """A sub-run follows its parent, which is older, and so is paused by now."""
    row = read_run(tx, run)
    assert row is not None
    held_rows.stop_timeout(tx, run)
    if parent:
        pause_run(tx, PauseRun(at, run, f"run {parent}"))
        return
    held_rows.hold(tx, run)
    if row.state == RunState.RUNNING:
        held_rows.pause_held(tx, at, row)


def decide_held(tx: RunTransaction, command: DecideHeld) -> bool | Refusal:
    if release_user(tx, command):
        return True
    at, name, by = command.at, command.name, command.by
    answer: object = None
    if tx.db.one(f"SELECT 1 FROM backfill WHERE id = ? AND {HELD_BACKFILL}", (name,)):
        if not command.release:
            _cancel_held_runs(tx, command)
        steer = SteerBackfill(at, name, "resume" if command.release else "cancel", by)
        answer = steer_backfill(tx, steer)
    elif not held_rows.is_held(tx, name):
        return False
    elif not command.release:
        # The original cluster has cleaned up after its own run.
        answer = end_cleanup(tx, EndCleanup(at, name, by))
    elif tx.db.value("SELECT state FROM run WHERE id = ?", (name,)) == RunState.PAUSED:
        answer = resume_run(tx, ResumeRun(at, name, by))
    held_rows.end_hold_of(tx, name)
    return answer if isinstance(answer, Refusal) else True


def _cancel_held_runs(tx: RunTransaction, command: DecideHeld) -> None:
    """Cancels a backfill's held runs without their cleanup tasks."""
    sql = "SELECT run FROM held_run CROSS JOIN origin USING (run) WHERE owner = ? ORDER BY run"
    for (run,) in tx.db.query(sql, (command.name,)):
        end_cleanup(tx, EndCleanup(command.at, run, command.by))


def end_hold(tx: RunTransaction, command: EndHold) -> None:
    tx.db.execute("UPDATE restore SET holds = 0")


def note_start(tx: RunTransaction, command: BeginLeadership) -> None:
    tx.db.execute("UPDATE restore SET started = ? WHERE started IS NULL", (command.at,))


def note_peers(tx: RunTransaction, command: NotePeers) -> None:
    meta_rows.set_value(tx.db, "peers", ",".join(command.peers))
