"""Applies the rules of Airflow's scheduler to manual runs and to the takeover of a schedule."""

from __future__ import annotations

from grampus.domain.airflow.last_run import LastRun
from grampus.ledger.airflow import dag_run_rows
from grampus.ledger.airflow.commands import StartDagRun, TakeOverSchedule
from grampus.ledger.runs.apply.rows import schedule_rows
from grampus.ledger.runs.apply.runs import find_repeated
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.dag_schedules import store_last_run
from grampus.ledger.runs.apply.workflows.schedules import forget_skipped_after
from grampus.ledger.runs.commands import PauseSchedule, Refusal
from grampus.ledger.runs.dag_rows import NEVER_RESUMED, find_named_run, find_run_of_tick
from grampus.ledger.runs.events import SchedulePlanned
from grampus.storage.sqlite import Database


def find_duplicate(db: Database, command: StartDagRun) -> tuple[str, str] | None:
    """Returns the run that already has the command's run id or logical date, and which of them."""
    workflow, name = command.submit.workflow, command.name
    if name.is_chosen and (run := find_named_run(db, workflow, "run_id", name.run_id)):
        return run, f"the run_id {name.run_id}"
    if name.named_tick is not None and (run := find_run_of_tick(db, workflow, name.named_tick)):
        return run, f"the run_id {name.run_id}"
    if name.logical_date is None:
        return None
    run = find_named_run(db, workflow, "logical_date", name.logical_date)
    if run is None and name.tick is not None:
        run = find_run_of_tick(db, workflow, name.tick)
    return None if run is None else (run, "this logical date")


def start_dag_run(tx: RunTransaction, command: StartDagRun) -> object:
    submit, name = command.submit, command.name
    if (repeated := find_repeated(tx, submit.run, submit.request)) is not None:
        return repeated
    run, what = find_duplicate(tx.db, command) or ("", "")
    if run and run != command.resets:
        text = f"run {run} of {submit.workflow} already has {what}"
        advice = f"To run its tasks again: grampus run retry {run} --from TASK"
        return Refusal("conflict", f"{text}. {advice}")
    answer = tx.apply(command.command)
    if answer == "created":
        dag_run_rows.add_dag_run(
            tx.db, submit.run, submit.workflow, name.run_id, name.logical_date, name.tick, run
        )
    return answer


def take_over_schedule(tx: RunTransaction, command: TakeOverSchedule) -> str | Refusal:
    name, last = command.workflow, command.last
    row = tx.db.one("SELECT version, paused_by FROM schedule WHERE workflow = ?", (name,))
    if row is None:
        return Refusal("not-found", f"there is no schedule of {name}")
    if row[0] != command.version:
        return Refusal("conflict", f"{name} has just been deployed again, so try again")
    if not command.is_given and row[1] != NEVER_RESUMED:
        return "known"  # Another request has taken it over.
    if last is not None:
        later = tx.db.value(
            "SELECT run FROM tick WHERE workflow = ? AND tick > ? AND run != ''"
            " ORDER BY tick DESC LIMIT 1",
            (name, last),
        )
        if later is not None:
            text = f"the schedule of {name} has already started a later run, {later}"
            return Refusal("conflict", f"{text}. To fill a gap, use `grampus backfill start`")
        forget_skipped_after(tx, name, last)
        store_last_run(tx, name, LastRun(last, command.params))
    schedule_rows.resume_at(tx.db, command.next_tick, name)
    tx.emit(
        SchedulePlanned, at=command.at, keep=False, workflow=name, version=command.version,
        next_tick=command.next_tick, paused=False,
    )  # fmt: skip
    # No observer sees a takeover, so a resume starts the run of the asset events that wait.
    tx.apply(PauseSchedule(command.at, name, False, ""))
    return "active"
