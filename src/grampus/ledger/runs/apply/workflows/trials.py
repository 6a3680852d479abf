"""Handlers for trials, which are runs of unpublished definitions.

A trial has its own version of the workflow, with a number that is never used again. The version is
deleted together with the run. The newest version of the workflow and its schedule do not change,
and no other run can use the version of a trial. The workflows that it calls
get such versions too.

A trial waits like any run of its workflow because of `max_active_runs` and while the workflow is
paused. But it cancels no run, and no tick is skipped because of it. A trial of an unpublished
workflow never waits.
"""

from __future__ import annotations

from collections.abc import Callable

from grampus.ledger.runs.apply import control, runs
from grampus.ledger.runs.apply.overlap import CAN_OVERLAP
from grampus.ledger.runs.apply.progress import check_queue
from grampus.ledger.runs.apply.rows.blob_rows import add_blob_refs
from grampus.ledger.runs.apply.rows.callee_rows import is_callee
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows import schedules
from grampus.ledger.runs.apply.workflows.workflows import check_needed_version
from grampus.ledger.runs.commands import (
    DeleteRun,
    FireTick,
    Refusal,
    Retain,
    RetryRun,
    StoreCallee,
    SubmitRun,
    SubmitTrial,
    unpack_definition,
)
from grampus.ledger.runs.file_dates import date_version
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.graph_cache import make_graph, read_definition
from grampus.ledger.runs.previous_release.stored_forms import form_to_store


def submit_trial(
    tx: RunTransaction,
    command: SubmitTrial,
    plan_part: Callable[[Graph], runs.Part | Refusal] | None = None,
) -> str | Refusal:
    """Stores the definition as a version of its own, and creates its run."""
    known = runs.find_repeated(tx, command.run, command.request)
    if known is not None:
        return known
    if refusal := check_needed_version(tx, command.needs):
        return refusal
    content = form_to_store(tx.version, unpack_definition(command.packed))
    workflow = read_definition(content)
    if workflow.name != command.workflow:
        return Refusal("conflict", f"the definition is not of {command.workflow!r}")
    part = None if plan_part is None else plan_part(make_graph(workflow))
    if isinstance(part, Refusal):
        return part
    version = _store_trial_version(tx, command, content, workflow.bundle)
    if isinstance(command, StoreCallee):
        row = command.run, command.workflow, version
        tx.db.execute("INSERT OR REPLACE INTO run_callee VALUES (?, ?, ?, 0)", row)
        add_blob_refs(tx, command.run, "callees", filter(None, [workflow.bundle]))
        return "stored"
    submit = SubmitRun(
        command.at, command.run, command.workflow, version, command.params, command.request,
        command.priority, command.tick,
    )  # fmt: skip
    reason = check_queue(tx, command.workflow).reason
    graph = tx.graph(command.workflow, version)
    runs.create_run(tx, submit, graph, reason, trial=True, part=part)
    return "created"


def _store_trial_version(
    tx: RunTransaction, command: SubmitTrial, content: bytes, bundle: str | None
) -> int:
    """Stores the definition of a trial, and returns its version number. A new workflow gets a row
    that counts as deleted."""
    version: int = tx.db.value(
        "INSERT INTO workflow (name, version, paused, deleted, applied_at, numbered)"
        " VALUES (?, 0, 0, 1, ?, 1) ON CONFLICT (name) DO UPDATE SET"
        " numbered = max(version, numbered) + 1 RETURNING numbered",
        (command.workflow, command.at),
    )
    tx.db.execute(
        "INSERT INTO workflow_version (name, version, content, bundle, applied_at, trial)"
        " VALUES (?, ?, ?, ?, ?, 1)",
        (command.workflow, version, content, bundle, command.at),
    )
    date_version(tx.db, command.workflow, version)
    return version


def refuse_trial_version(tx: RunTransaction, command: SubmitRun) -> Refusal | None:
    """No other run can use the version of a trial."""
    if not is_trial(tx, command.workflow, command.version):
        return None
    if runs.find_repeated(tx, command.run, command.request) is not None:
        return None
    text = f"version {command.version} of {command.workflow} was tried and not published"
    return Refusal("conflict", text)


def retry_run(tx: RunTransaction, command: RetryRun) -> tuple[int, list[str]] | Refusal:
    """Starts a new round of a run or trial."""
    row = read_run(tx, command.run)
    trial = row is not None and is_trial(tx, row.workflow, row.version)
    return control.retry_run(tx, command, trial=trial)


def delete_run(tx: RunTransaction, command: DeleteRun) -> str | Refusal:
    """Deletes a run. If the run is a trial, also deletes its version."""
    versions = _versions_of(tx, command.run)
    answer = runs.delete_run(tx, command)
    if answer == "deleted":
        _delete_trial_versions(tx, versions)
    return answer


def retain(tx: RunTransaction, command: Retain) -> list[str]:
    """Deletes old runs. Also deletes the versions of those that are trials."""
    versions = [each for run in runs.old_runs(tx, command) for each in _versions_of(tx, run)]
    deleted = runs.retain(tx, command)
    _delete_trial_versions(tx, versions)
    return deleted


def fire_tick(tx: RunTransaction, command: FireTick) -> str | Refusal:
    """Fires a tick. Trials do not count as overlapping runs."""
    return schedules.fire_tick(tx, command, CAN_OVERLAP)


def is_trial(tx: RunTransaction, workflow: str, version: int) -> bool:
    """Returns True if the version belongs to a trial."""
    found = tx.db.value(
        "SELECT trial FROM workflow_version WHERE name = ? AND version = ?", (workflow, version)
    )
    return bool(found)


def stored_version(tx: RunTransaction, command: SubmitTrial) -> int | None:
    """Returns the version that a command has stored."""
    version: int | None
    if isinstance(command, StoreCallee):
        sql = "SELECT callee_version FROM run_callee WHERE run = ? AND callee = ?"
        version = tx.db.value(sql, (command.run, command.workflow))
    else:
        version = tx.db.value("SELECT version FROM run WHERE id = ?", (command.run,))
    return version


def _versions_of(tx: RunTransaction, run: str) -> list[tuple[str, int]]:
    """Returns the version of a run, and those that it can call."""
    sql = (
        "SELECT workflow, version FROM run WHERE id = ?1"
        " UNION ALL SELECT callee, callee_version FROM run_callee WHERE run = ?1"
    )
    return list(tx.db.query(sql, (run,)))


def _delete_trial_versions(tx: RunTransaction, versions: list[tuple[str, int]]) -> None:
    """Deletes those that belong to a trial, once no run needs them. A called run is among its own
    callees."""
    for key in dict.fromkeys(versions):
        if is_trial(tx, *key) and not is_callee(tx, *key):
            tx.db.execute("DELETE FROM workflow_version WHERE name = ? AND version = ?", key)
            tx.forget_graph(*key)
