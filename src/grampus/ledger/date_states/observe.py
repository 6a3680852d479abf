"""Keeps `open_date` in step with ticks, runs and accepted dates."""

from __future__ import annotations

from grampus.domain.run import FINAL_RUN, RunState
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.backfills.commands import FireBackfill
from grampus.ledger.backfills.observe import follow_run
from grampus.ledger.date_states import rows
from grampus.ledger.dates.commands import AcceptTicks
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dag_rows import NEVER_RESUMED
from grampus.ledger.runs.events import RunFinished, RunRetried, RunSubmitted, TickDone
from grampus.ledger.runs.gone_rows import GONE
from grampus.ledger.succeeded_ticks.apply import RunTick, record_ticks

#: The newest run of a date. One that was cancelled before it started has changed nothing.
_NEWEST = """
SELECT r.id, r.state FROM run_tick own JOIN run_tick t USING (workflow, tick, schedule)
CROSS JOIN run r ON r.id = t.run
WHERE own.run = ? AND (r.state != 'CANCELLED' OR r.started IS NOT NULL)
ORDER BY r.ended IS NULL DESC, r.seq DESC LIMIT 1
"""
_HAS_STARTED_FOLLOWERS = "SELECT 1 FROM data WHERE name = ? AND tick = ? AND follows"
_KINDS: dict[str, rows.Kind] = {RunState.FAILED: "failed", RunState.CANCELLED: "cancelled"}


def record_succeeded_ticks(tx: RunTransaction, events: list[object]) -> None:
    record_ticks(tx, events, _follow_run)


def _follow_run(
    tx: RunTransaction, event: RunSubmitted | RunFinished | RunRetried, of_run: RunTick
) -> None:
    _follow_date(tx, event, of_run)
    if of_run.backfill:
        follow_run(tx, event, of_run)


def _follow_date(
    tx: RunTransaction, event: RunSubmitted | RunFinished | RunRetried, of_run: RunTick
) -> None:
    """Call it when a run with a date has begun or ended."""
    db, schedule, tick = tx.db, of_run.schedule or of_run.workflow, of_run.tick
    if not isinstance(event, RunFinished):
        rows.set_run(db, event.at, schedule, tick, "active", event.run)
        if not of_run.backfill and not db.one(_HAS_STARTED_FOLLOWERS, (of_run.workflow, tick)):
            rows.add_followers(tx, event.at, of_run.workflow, tick, tick)
        return
    sql = "SELECT run FROM open_date WHERE schedule = ?1 AND tick = ?2 AND last = ?2"
    if db.value(sql, (schedule, tick)) != event.run:
        return  # A newer run decides.
    run, state = event.run, event.state
    if state == RunState.CANCELLED and not db.value("SELECT started FROM run WHERE id = ?", (run,)):
        run, state = db.one(_NEWEST, (run,)) or (run, state)
        if run == event.run and _has_succeeded(tx, schedule, tick):
            state = RunState.SUCCEEDED
    if state == RunState.SUCCEEDED:
        rows.close_date(db, schedule, tick, event.run)
        rows.forget_followed(db, schedule, tick)
    else:
        kind = _KINDS[state] if state in FINAL_RUN else "active"
        rows.set_run(db, event.at, schedule, tick, kind, run)
        rows.forget_oldest(db, schedule)


def _has_succeeded(tx: RunTransaction, schedule: str, tick: int) -> bool:
    sql = "SELECT 1 FROM data WHERE name = replace(?, '/', ':') AND tick = ?"
    return tx.db.one(sql, (schedule, tick)) is not None


def record_ticks_without_run(tx: RunTransaction, events: list[object]) -> None:
    for event in events:
        if type(event) is not TickDone or event.made:
            continue
        name, ticks = event.workflow, (event.first, event.last)
        sql = "SELECT paused, paused_by FROM schedule WHERE workflow = ?"
        paused, paused_by = tx.db.one(sql, (name,)) or (False, "")
        if paused_by == NEVER_RESUMED:
            sql = "DELETE FROM open_date WHERE schedule = ? AND kind = 'follows'"
            tx.db.execute(sql, (name,))  # It isn't live yet.
            continue
        kind = _kind_of(tx, event, is_gone=paused and paused_by == GONE)
        rows.add_without_run(tx.db, event.at, name, ticks, kind, event.reason)
        rows.add_followers(tx, event.at, workflow_of(name), *ticks)
        rows.forget_oldest(tx.db, name)


def _kind_of(tx: RunTransaction, event: TickDone, *, is_gone: bool) -> rows.Kind:
    if event.outcome == "failed":
        return "failed"
    if event.outcome == "paused":
        return "missed" if is_gone else "paused"  # Nobody has chosen it.
    return "excluded" if tx.is_excluded[event.revision] else "missed"


def record_failed_start(tx: RunTransaction, command: FireBackfill) -> None:
    """A backfill has asked for this date, but can't create its run."""
    if command.tick is not None:
        schedule, reason = tx.db.one(
            "SELECT schedule, reason FROM backfill JOIN backfill_tick ON backfill = id"
            " WHERE id = ? AND tick = ?",
            (command.backfill, command.tick),
        )
        is_follower = tx.db.one("SELECT 1 FROM follower WHERE schedule = ?", (schedule,))
        kind: rows.Kind = "follows" if is_follower else "failed"
        rows.add_without_run(tx.db, command.at, schedule, (command.tick,) * 2, kind, reason)


def close_accepted(tx: RunTransaction, command: AcceptTicks) -> None:
    """This includes dates that the schedule no longer plans, and runs by hand."""
    tx.db.execute(
        "DELETE FROM open_date WHERE schedule IN (?, ?) AND tick >= ? AND last <= ?"
        " AND kind NOT IN ('active', 'follows')",
        (command.name, workflow_of(command.name), command.first, command.last),
    )
