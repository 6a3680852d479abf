"""Handlers that plan, fire, skip and pause schedules.

`workflow` in their commands and rows is the full name of a schedule, such as `report/eu`
(`domain.schedules.schedule_names`).

`schedule.next_tick` changes only together with a row in `tick` for the old value, and a tick that
has a row is never fired again. This module knows no time zones: ticks are computed by the proposer,
and only compared here.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from msgspec.structs import replace

from grampus.domain.airflow.last_run import LastRun
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import RunState
from grampus.domain.schedules.defaults import missed_of, overlap_of
from grampus.domain.schedules.schedule import is_planned
from grampus.domain.schedules.schedule_names import (
    find_schedule,
    is_named,
    name_range,
    no_schedule,
    schedules_of,
    workflow_of,
)
from grampus.domain.workflow import Schedule, Workflow
from grampus.ledger.runs.apply.held_versions import why_held
from grampus.ledger.runs.apply.overlap import Overlapping, alone_of
from grampus.ledger.runs.apply.progress import check_queue
from grampus.ledger.runs.apply.rows.pause_rows import Pause, longest_pause, set_end
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.runs import cancel_run, create_run, find_free_id
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.catch_up import count_missed, is_next_due, part_in_catch_up
from grampus.ledger.runs.apply.workflows.dag_schedules import (
    carry_over_last_run,
    forget_last_run,
    store_last_run,
)
from grampus.ledger.runs.commands import (
    CancelRun,
    FireTick,
    PauseSchedule,
    PlanSchedule,
    Refusal,
    SkipTicks,
    SubmitRun,
)
from grampus.ledger.runs.dag_rows import NEVER_RESUMED, find_run_of_tick
from grampus.ledger.runs.date_commands import FireDate
from grampus.ledger.runs.events import SchedulePlanned, TickDone
from grampus.ledger.runs.gate import run_limit

#: Maximum number of queued runs of a workflow, and of runs that one tick cancels per state.
MAX_QUEUED_RUNS = 1_000
MAX_CANCELLED_RUNS = 100
#: SQL condition that leaves out the runs that users have started or retried.
_UNSTARTED_TICK = "request GLOB 'schedule:*' AND round = 1"
_IS_ACCEPTED = "SELECT 1 FROM data WHERE name = replace(?, '/', ':') AND tick = ? AND run = ''"


class Outcome(NamedTuple):
    """The outcome of a tick."""

    #: See `TickDone.outcome`.
    kind: str
    reason: str = ""
    run: str = ""
    #: The schedule's own `overlap` or `missed` has left the tick out, so it isn't a missing date.
    is_excluded: bool = False


class _Row(NamedTuple):
    version: int
    paused: bool
    paused_by: str
    next_tick: int | None
    since: int | None


def renew_schedules(tx: RunTransaction, at: int, workflow: Workflow, version: int) -> None:
    """Replaces a workflow's schedules with the new version's. If every removed schedule was
    paused, the added ones start paused, so that renaming a schedule doesn't resume it."""
    known = schedules_of(workflow)
    name = workflow.name
    before = _names(tx, name)
    gone = [row for each in before if each not in known and (row := _read(tx, each))]
    keeps_pause = gone and all(row.paused for row in gone)
    inherited = longest_pause(tx, [each for each in before if each not in known])
    for schedule in before:
        if schedule not in known:
            _remove(tx, at, schedule, f"version {version} of {name} has no such schedule")
    for schedule, definition in known.items():
        if not is_planned(definition):
            _leave_out_due(tx, at, schedule, f"version {version} of {name} has no planned ticks")
        is_new = schedule not in before or gains_ticks(tx, schedule, workflow, schedule)
        _renew(tx, at, schedule, version, carry_over_last_run(tx, workflow))
        if keeps_pause and schedule not in before:
            tx.db.execute(
                "UPDATE schedule SET paused = 1, paused_by = ? WHERE workflow = ?",
                (gone[0].paused_by, schedule),
            )
            end = Pause() if definition.paused else inherited
            set_end(tx, at, "schedule", schedule, end)
        elif definition.paused and is_new:
            sql = "UPDATE schedule SET paused = 1, paused_by = ? WHERE workflow = ?"
            tx.db.execute(sql, (NEVER_RESUMED, schedule))
            set_end(tx, at, "schedule", schedule, Pause())


def gains_ticks(tx: RunTransaction, former: str, workflow: Workflow, name: str) -> bool:
    """Returns True if an import's schedule `name` has to begin paused although it replaces
    `former`, which only carried a time zone."""
    if not workflow.imported_from or (row := _read(tx, former)) is None:
        return False
    schedule = schedules_of(workflow)[name]
    had_ticks = is_planned(_definition(tx, former, row.version))
    return schedule.paused and is_planned(schedule) and not had_ticks


def remove_schedules(tx: RunTransaction, at: int, workflow: str) -> None:
    """Deletes all schedules of a deleted workflow. The rows of their ticks stay."""
    for schedule in _names(tx, workflow):
        _remove(tx, at, schedule, f"workflow {workflow} was deleted")


def _names(tx: RunTransaction, workflow: str) -> list[str]:
    """Returns the full names of the schedules of a workflow."""
    rows = tx.db.query(
        "SELECT workflow FROM schedule WHERE workflow = ? OR (workflow > ? AND workflow < ?)"
        " ORDER BY workflow",
        name_range(workflow),
    )
    return [name for (name,) in rows]


def _renew(tx: RunTransaction, at: int, name: str, version: int, last: LastRun | None) -> None:
    """Marks the schedule of a new version as not planned. A paused schedule stays paused.

    A tick of the previous version that was due but not yet processed is not lost: the new version
    is planned from that tick on. Recorded ticks are not planned again, even if the proposer is late
    or its clock is behind. A DAG is planned from its `last` run on, in case its ticks changed."""
    row = _read(tx, name)
    since = at
    if row is not None and row.since is not None:
        since = min(at, row.since)
    elif row is not None and row.next_tick is not None:
        since = min(at, row.next_tick - 1)
    if last is not None:
        since = last.tick
    recorded = tx.db.value(
        "SELECT last FROM tick WHERE workflow = ? ORDER BY tick DESC LIMIT 1", (name,)
    )
    since = since if recorded is None else max(since, recorded)
    tx.db.execute(
        "INSERT INTO schedule (workflow, version, paused, paused_by, next_tick, since)"
        " VALUES (?, ?, 0, '', NULL, ?) ON CONFLICT (workflow) DO UPDATE SET"
        " version = excluded.version, next_tick = NULL, since = excluded.since",
        (name, version, since),
    )


def _remove(tx: RunTransaction, at: int, name: str, reason: str) -> None:
    _leave_out_due(tx, at, name, reason)
    tx.db.execute("DELETE FROM schedule WHERE workflow = ?", (name,))
    forget_last_run(tx, name)


def _leave_out_due(tx: RunTransaction, at: int, name: str, reason: str) -> None:
    """Records a tick that is due but not yet processed, with the reason why it creates no run."""
    row = _read(tx, name)
    if row is None or row.next_tick is None or row.next_tick > at:
        return
    if not _is_done(tx, name, row.next_tick):
        _record(tx, at, name, row.next_tick, row.next_tick, 1, Outcome("skipped", reason))


def plan_schedule(tx: RunTransaction, command: PlanSchedule) -> str | Refusal:
    """Sets the first tick of a version."""
    row = _check_current(tx, command)
    if isinstance(row, Refusal):
        return row
    if row.since is None:
        return Refusal("conflict", f"version {row.version} of {command.workflow} is planned")
    _advance(tx, command, row)
    return "planned"


def fire_tick(tx: RunTransaction, command: FireTick, condition: str = "TRUE") -> str | Refusal:
    """Creates the run of the next tick, or records why there is none. `condition` is that of
    `Overlapping`."""
    row = _check_current(tx, command)
    if isinstance(row, Refusal):
        return row
    wrong = _not_next(command.workflow, row, command.tick, command.tick, command.next_tick)
    if wrong or row.paused:
        return Refusal("conflict", wrong or f"the schedule of {command.workflow} is paused")
    is_dag = tx.graph(workflow_of(command.workflow), row.version).workflow.airflow_rules != 0
    if is_dag and _is_workflow_paused(tx, command.workflow):
        return Refusal("conflict", f"workflow {command.workflow} is paused")
    if _is_done(tx, command.workflow, command.tick):
        outcome = Outcome("known")
    else:
        outcome = (_fire_dag if is_dag else _fire)(tx, command, condition)
        _record(tx, command.at, command.workflow, command.tick, command.tick, 1, outcome)
    _advance(tx, command, row)
    return outcome.kind


def skip_ticks(tx: RunTransaction, command: SkipTicks) -> str | Refusal:
    """Records ticks as missed or paused."""
    row = _check_current(tx, command)
    if isinstance(row, Refusal):
        return row
    wrong = _not_next(command.workflow, row, command.first, command.last, command.next_tick)
    workflow = workflow_of(command.workflow)
    is_for_workflow = (
        command.reason == "paused" and not row.paused and _is_workflow_paused(tx, workflow)
    )
    if not wrong and not is_for_workflow and row.paused != (command.reason == "paused"):
        wrong = f"the schedule of {command.workflow} is {'' if row.paused else 'not '}paused"
    if wrong or command.count < 1:
        return Refusal("conflict", wrong or "no tick is left out")
    if not _is_done(tx, command.workflow, command.first):
        reason, is_excluded = f"schedule paused by {row.paused_by}", False
        if is_for_workflow:
            reason = f"workflow {workflow} is paused"
        elif not row.paused:
            schedule = _definition(tx, command.workflow, row.version)
            is_dag = tx.graph(workflow, row.version).workflow.airflow_rules != 0
            is_by_use = schedule.missed is None and not is_dag
            reason = "too late" if is_by_use else f"too late, and missed is {missed_of(schedule)}"
            is_excluded = not is_by_use and missed_of(schedule) != "all"
        outcome = Outcome(command.reason, reason, is_excluded=is_excluded)
        _record(
            tx, command.at, command.workflow, command.first, command.last, command.count, outcome
        )
    _advance(tx, command, row)
    return command.reason


def pause_schedule(tx: RunTransaction, command: PauseSchedule) -> str | Refusal:
    """Pauses or resumes a schedule. If the next tick is in the future when it is resumed, it is
    planned again, in case a wrong clock set it."""
    row = _read(tx, command.workflow)
    if row is None:
        return Refusal("not-found", _no_schedule(tx, command.workflow))
    if row.paused == command.paused:
        return _state_name(command.paused)
    next_tick, since = row.next_tick, row.since
    if not command.paused and next_tick is not None and next_tick > command.at:
        # The tick is planned again, because a wrong clock may have set it and may be correct now.
        next_tick, since = None, command.at
        forget_skipped_after(tx, command.workflow, command.at)
    tx.db.execute(
        "UPDATE schedule SET paused = ?, paused_by = ?, next_tick = ?, since = ?"
        " WHERE workflow = ?",
        (
            int(command.paused), command.by if command.paused else "", next_tick, since,
            command.workflow,
        ),
    )  # fmt: skip
    tx.emit(
        SchedulePlanned, at=command.at, keep=False, workflow=command.workflow,
        version=row.version, next_tick=next_tick, paused=command.paused,
    )  # fmt: skip
    return _state_name(command.paused)


def _no_schedule(tx: RunTransaction, name: str) -> str:
    others = [] if is_named(name) else _names(tx, name)
    return no_schedule(name, others)


def forget_skipped_after(tx: RunTransaction, workflow: str, at: int) -> None:
    """Deletes the records of ticks after `at` that created no run, so that they are planned
    again."""
    db = tx.db
    db.execute("DELETE FROM tick WHERE workflow = ? AND tick > ? AND run = ''", (workflow, at))
    db.execute("UPDATE tick SET last = ? WHERE workflow = ? AND last > ? AND run = ''",
               (at, workflow, at))  # fmt: skip


def _state_name(paused: bool) -> str:
    return "paused" if paused else "active"


# -- guards ------------------------------------------------------------------------------------


def _check_current(
    tx: RunTransaction, command: PlanSchedule | FireTick | SkipTicks
) -> _Row | Refusal:
    """Returns the schedule. Refuses a command of an earlier leadership or for another version."""
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    row = _read(tx, command.workflow)
    if row is None:
        return Refusal("not-found", f"there is no schedule of {command.workflow}")
    if row.version != command.version:
        return Refusal("conflict", f"{command.workflow} is at version {row.version}")
    return row


def _read(tx: RunTransaction, workflow: str) -> _Row | None:
    row = tx.db.one(
        "SELECT version, paused, paused_by, next_tick, since FROM schedule WHERE workflow = ?",
        (workflow,),
    )
    return None if row is None else _Row(row[0], bool(row[1]), row[2], row[3], row[4])


def _not_next(workflow: str, row: _Row, first: int, last: int, next_tick: int | None) -> str:
    """Returns why `first` to `last` are not the ticks to decide next, or "" if they are."""
    if row.since is not None or row.next_tick != first:
        return f"the next tick of {workflow} is another"
    if last < first or (next_tick is not None and next_tick <= last):
        return "ticks go up"
    return ""


def _is_done(tx: RunTransaction, workflow: str, tick: int) -> bool:
    """Returns True if the tick has a record. That happens when the clock was set back."""
    last = tx.db.value(
        "SELECT last FROM tick WHERE workflow = ? AND tick <= ? ORDER BY tick DESC LIMIT 1",
        (workflow, tick),
    )
    return last is not None and last >= tick


# -- effects -----------------------------------------------------------------------------------


def _advance(tx: RunTransaction, command: PlanSchedule | FireTick | SkipTicks, row: _Row) -> None:
    """Sets the next tick."""
    tx.db.execute(
        "UPDATE schedule SET next_tick = ?, since = NULL WHERE workflow = ?",
        (command.next_tick, command.workflow),
    )
    tx.emit(
        SchedulePlanned, at=command.at, keep=False, workflow=command.workflow,
        version=row.version, next_tick=command.next_tick, paused=row.paused,
    )  # fmt: skip


def _record(
    tx: RunTransaction, at: int, name: str, first: int, last: int, count: int, outcome: Outcome
) -> None:
    """Stores the outcome. Consecutive ticks with the outcome `paused` share one row."""
    db = tx.db
    before: Any = db.one(
        "SELECT tick, outcome, reason FROM tick WHERE workflow = ? AND tick < ?"
        " ORDER BY tick DESC LIMIT 1",
        (name, first),
    )
    if outcome.kind == "paused" and before is not None and before[1:] == outcome[:2]:
        db.execute(
            "UPDATE tick SET last = ?, count = count + ?, at = ? WHERE workflow = ? AND tick = ?",
            (last, count, at, name, before[0]),
        )
        _announce(tx, at, name, first, last, count, outcome)
    else:
        record_tick(tx, at, name, first, last, count, outcome)


def record_tick(
    tx: RunTransaction, at: int, name: str, first: int, last: int, count: int, outcome: Outcome
) -> None:
    """Stores the outcome as a row of its own."""
    tx.db.execute(
        "INSERT INTO tick (workflow, tick, last, count, outcome, run, reason, at)"
        " VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
        (name, first, last, count, outcome.kind, outcome.run, outcome.reason, at),
    )
    _announce(tx, at, name, first, last, count, outcome)


def _announce(
    tx: RunTransaction, at: int, name: str, first: int, last: int, count: int, outcome: Outcome
) -> None:
    tx.is_excluded[tx.next_revision()] = outcome.is_excluded
    tx.emit(
        TickDone, at=at, keep=False, workflow=name, first=first, last=last,
        count=count, outcome=outcome.kind, made=outcome.run, reason=outcome.reason,
    )  # fmt: skip


def _definition(tx: RunTransaction, name: str, version: int) -> Schedule:
    """Returns a schedule as the given version declares it."""
    schedule = find_schedule(tx.graph(workflow_of(name), version).workflow, name)
    assert schedule is not None
    return schedule


def _is_workflow_paused(tx: RunTransaction, workflow: str) -> bool:
    return bool(tx.db.value("SELECT paused FROM workflow WHERE name = ?", (workflow,)))


def _fire_dag(tx: RunTransaction, command: FireTick, condition: str) -> Outcome:
    """As in Airflow, a tick gets no run if a manual run or a backfill has its logical date."""
    if command.params is not None:
        store_last_run(tx, command.workflow, LastRun(command.tick, command.params))
    if run := find_run_of_tick(tx.db, command.workflow, command.tick):
        return Outcome("skipped", f"run {run} already has its logical date")
    return _fire(tx, command, condition)


def _fire(tx: RunTransaction, command: FireTick, condition: str) -> Outcome:
    """Creates the run of the tick, or returns why there is none."""
    name, workflow = command.workflow, workflow_of(command.workflow)
    if _is_workflow_paused(tx, workflow):
        return Outcome("paused", f"workflow {workflow} is paused")
    if tx.db.one(_IS_ACCEPTED, (name, command.tick)):
        return Outcome("skipped", "it was done elsewhere")
    if held := why_held(tx, tx.graph(workflow, command.version)):
        return Outcome("skipped", held)
    if isinstance(command, FireDate) and command.repeats:
        return Outcome("skipped", command.repeats)
    if (params := command.params) is None:
        return Outcome("failed", command.reason)
    request = f"schedule:{name}:{command.tick}"
    command = replace(command, run=find_free_id(tx, command.run, request))
    known = tx.db.one("SELECT request FROM run WHERE id = ?", (command.run,))
    if known is not None:
        if known[0] != request:
            return Outcome("failed", f"run {command.run} exists, and was made by another request")
        return Outcome("run", "", command.run)
    schedule, others = _definition(tx, name, command.version), Overlapping(name, condition)
    is_dag = tx.graph(workflow, command.version).workflow.airflow_rules != 0
    overlap, part = overlap_of(schedule, is_date=isinstance(command, FireDate)), None
    if not is_dag:
        part = part_in_catch_up(tx, command, schedule, others)
        if not part and overlap == "skip" and is_next_due(command):
            reason = ReasonCode.SCHEDULE_OVERLAPS.text("a newer tick is due too")
            return Outcome("skipped", reason, is_excluded=True)
    if part and overlap != "allow":
        overlap = "queue"
    refusal = _make_room(tx, command, overlap, others)
    if refusal:
        return Outcome("skipped", refusal, is_excluded=overlap == "skip")
    waiting = check_queue(tx, workflow)
    if waiting.refusal and overlap == "allow":
        if not part or count_queued(tx, workflow) >= MAX_QUEUED_RUNS:
            return Outcome("skipped", waiting.refusal)
    alone = alone_of(name) if overlap in ("queue", "cancel_old") else 0
    if overlap == "latest" and run_limit(tx.graph(workflow, command.version)) is None:
        alone = alone_of(name)
    reason = waiting.reason
    if alone and not reason and (run := others.find_unfinished(tx)):
        reason = f"overlap: waits for run {run[0]}"
    create_run(
        tx,
        SubmitRun(
            command.at, command.run, workflow, command.version, params, request, 0,
            command.tick,
        ),
        tx.graph(workflow, command.version), reason, planned=True, alone=alone, schedule=name,
    )  # fmt: skip
    if part and schedule.missed == "all" and (missed := count_missed(tx, command)):
        text = (
            f"too many ticks were missed to run them all, so {missed:,} before this one got no"
            f" run. `grampus schedule ticks {name}` shows their dates, which you can backfill"
        )
        add_warning(tx, command.run, text)
    if part:
        reason = part.text(f"; {reason}" if reason else "")
    return Outcome("run", reason, command.run)


def _make_room(tx: RunTransaction, command: FireTick, overlap: str, others: Overlapping) -> str:
    """Applies the overlap policy of the schedule. Returns why the tick is skipped, or ""."""
    busy = others.find_unfinished(tx)
    if busy is None or overlap == "allow":
        return ""
    if overlap == "skip":
        return ReasonCode.SCHEDULE_OVERLAPS.text(f"run {busy[0]} is {busy[1]}")
    if overlap == "cancel_old":
        cancel_overlapping(tx, command.at, others, command.run)
    if overlap == "latest":
        ticks = others._replace(condition=f"{others.condition} AND {_UNSTARTED_TICK}")
        for run in ticks.select(tx, [RunState.QUEUED], MAX_CANCELLED_RUNS):
            cancel_run(tx, CancelRun(command.at, run, f"overlap: {command.run} is newer"))
    queued = count_queued(tx, others.workflow)
    return (
        ReasonCode.SCHEDULE_OVERLAPS.text(f"{queued} runs are queued")
        if queued >= MAX_QUEUED_RUNS
        else ""
    )


def cancel_overlapping(tx: RunTransaction, at: int, others: Overlapping, newer: str) -> None:
    """Cancels unfinished runs: first the queued ones, so that none of them starts when an active
    run ends."""
    for states in ([RunState.QUEUED], [RunState.RUNNING, RunState.PAUSED]):
        for run in others.select(tx, states, MAX_CANCELLED_RUNS):
            cancel_run(tx, CancelRun(at, run, f"overlap: {newer} is newer"))


def count_queued(tx: RunTransaction, workflow: str) -> int:
    """Returns how many runs of the workflow are queued, at most MAX_QUEUED_RUNS."""
    queued: int = tx.db.value(
        "SELECT count(*) FROM (SELECT 1 FROM run WHERE workflow = ? AND state = 'QUEUED' LIMIT ?)",
        (workflow, MAX_QUEUED_RUNS),
    )
    return queued
