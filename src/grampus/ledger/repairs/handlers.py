"""Begins and ends repairs, and creates their runs. The leader decides what runs (`plan.py`)."""

from __future__ import annotations

import msgspec

from grampus.domain.reruns.selection import Selection
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.backfills.apply import MAX_UNFINISHED, PRIORITY
from grampus.ledger.backfills.repair_commands import BeginRepair, EndRepair, FireRepair
from grampus.ledger.backfills.repair_rows import (
    RepairedDate,
    add_backfill,
    add_failed,
    add_repair,
    close_repair,
    extend_repair,
    forget_failures,
    put_date,
    read_scope,
    set_remaining,
)
from grampus.ledger.backfills.repairs import find_source
from grampus.ledger.backfills.rows import FAILED, OPEN, REPAIR, RUNNING, read_backfill, settle
from grampus.ledger.backfills.waits import why_waits
from grampus.ledger.commands import Refusal
from grampus.ledger.date_states.rows import add_followers, add_without_run
from grampus.ledger.runs.apply.datasets.trials import find_written, trial_of_actor
from grampus.ledger.runs.apply.reruns.starting import prepare_rerun
from grampus.ledger.runs.apply.runs import Part, create_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.windows.handlers import apply_in_window

_SAME = """
SELECT id FROM backfill CROSS JOIN repair USING (id)
WHERE workflow = ? AND ended IS NULL AND state = 'RUNNING' AND is_open AND scope = ? AND cause = ?
ORDER BY seq
"""


def begin_repair(tx: RunTransaction, command: BeginRepair) -> tuple[str, bool] | Refusal:
    db, id, scope = tx.db, command.backfill, command.scope
    workflow, encoded = workflow_of(scope.name), msgspec.json.encode(scope)
    if db.one("SELECT 1 FROM backfill WHERE id = ?", (id,)):
        return id, False
    if same := db.value(_SAME, (workflow, encoded, command.cause)):
        # It has to do all that a new one would.
        forget_failures(db, same)
        last = max(command.at, command.last)
        extend_repair(db, last, same)
        settle(tx, command.at, same)
        return same, False
    if (version := _newest(tx, workflow)) is None:
        return Refusal("not-found", f"there is no workflow {workflow}")
    unfinished = db.value("SELECT count(*) FROM backfill WHERE ended IS NULL")
    if unfinished >= MAX_UNFINISHED:
        return Refusal("too-many", f"{unfinished} backfills are not finished: cancel some")
    for name in scope.allowed if trial_of_actor(tx) else ():
        if (newest := _newest(tx, name)) and (dataset := find_written(tx, name, newest)):
            text = f"a trial never changes the real data, so it can't repair {name}"
            return Refusal("conflict", f"{text}, which writes dataset {dataset}")
    # With `dependents` in this column, a first success starts its followers, as at night. An
    # automatic repair needs that, because it is about one workflow. Others start them in order.
    add_backfill(
        db,
        (
            id, tx.next_revision(), scope.name, workflow, version, command.first, command.last,
            command.ticks, command.max_parallel, command.max_failed, command.by, command.at,
            scope.is_automatic, command.cause,
        ),
    )  # fmt: skip
    add_repair(db, id, encoded, max(command.at, command.last))
    if command.cause:
        add_followers(tx, command.at, workflow, scope.first, scope.last)
    settle(tx, command.at, id)
    return id, True


def _newest(tx: RunTransaction, workflow: str) -> int | None:
    sql = "SELECT version FROM workflow WHERE name = ? AND deleted = 0"
    version: int | None = tx.db.value(sql, (workflow,))
    return version


def _check_leader(tx: RunTransaction, command: FireRepair | EndRepair) -> Refusal | None:
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    row = read_backfill(tx, command.backfill)
    if row is None or row.state != RUNNING or row.selected != REPAIR:
        return Refusal("conflict", f"{command.backfill} is not running")
    return None


def _check_date(tx: RunTransaction, command: FireRepair) -> Refusal | None:
    db, date, workflow = tx.db, (command.schedule, command.tick), workflow_of(command.schedule)
    sql = "SELECT 1 FROM open_date WHERE schedule = ?1 AND tick = ?2 AND kind = 'active'"
    if db.one(sql, date) or (find_source(db, *date) or "") != command.source:
        return Refusal("conflict", "the date has another run")
    if db.one("SELECT 1 FROM run WHERE id = ?", (command.run,)):
        return Refusal("conflict", f"run {command.run} exists")
    if _newest(tx, workflow) != command.version:
        return Refusal("conflict", f"{workflow} has another version")
    if waits := why_waits(db, tx.find_graph, workflow, command.backfill, command.tick, 0, 1):
        return Refusal("not-due", waits)
    return None


def fire_repair(tx: RunTransaction, command: FireRepair) -> str | Refusal:
    if refusal := _check_leader(tx, command) or _check_date(tx, command):
        return refusal
    db, at, id, date = tx.db, command.at, command.backfill, (command.schedule, command.tick)
    run, state = ("", FAILED) if command.params is None else (command.run, OPEN)
    put_date(db, id, date, RepairedDate(run, state, 1, command.was, command.reason, at))
    set_remaining(db, id, command.remaining)
    if command.params is None:
        add_without_run(db, at, command.schedule, (command.tick,) * 2, "failed", command.reason)
        settle(tx, at, id)
        return "failed"
    workflow = workflow_of(command.schedule)
    graph, request = tx.graph(workflow, command.version), f"backfill:{id}:{command.tick}"
    submit = SubmitRun(
        at, run, workflow, command.version, command.params, request, PRIORITY, command.tick
    )
    part: Part | Refusal | None = None
    if command.selection:
        selection = Selection.parse(command.selection)
        part = prepare_rerun(tx, at, run, command.source, graph, selection, command.params)
    if isinstance(part, Refusal):
        part = None  # Its results can't be reused, so every task runs.
    create_run(
        tx, submit, graph, "", planned=True, schedule=command.schedule, backfill=id, part=part
    )
    scope = read_scope(db, id)
    if scope.asks_followers:
        add_followers(tx, at, workflow, command.tick, command.tick)
    return "run"


def fire_in_window(tx: RunTransaction, command: FireRepair) -> object:
    if command.window is None:
        return tx.handle(FireRepair, command)
    return apply_in_window(tx, FireRepair, command, command.window)


def end_repair(tx: RunTransaction, command: EndRepair) -> Refusal | None:
    if refusal := _check_leader(tx, command):
        return refusal
    db, at, id = tx.db, command.at, command.backfill
    for each in command.left:
        left = RepairedDate("", FAILED, 0, each.was, each.reason, at)
        put_date(db, id, (each.schedule, each.tick), left)
    add_failed(db, command.unlisted, id)
    close_repair(db, id)
    set_remaining(db, id, 0)
    settle(tx, at, id)
    return None
