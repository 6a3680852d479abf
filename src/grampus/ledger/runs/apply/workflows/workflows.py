"""Handlers that publish, pause and delete workflows."""

from __future__ import annotations

from grampus.ledger.labels.rows import store_labels
from grampus.ledger.runs.apply.progress import start_queued_runs
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.origins import check_origin
from grampus.ledger.runs.apply.workflows.schedules import remove_schedules, renew_schedules
from grampus.ledger.runs.apply.workflows.start_checks import check_starts
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    ApplyWorkflow2,
    DeleteWorkflow,
    PauseWorkflow,
    Refusal,
    unpack_definition,
)
from grampus.ledger.runs.events import WorkflowApplied, WorkflowDeleted, WorkflowPaused
from grampus.ledger.runs.file_dates import date_version
from grampus.ledger.runs.former_names import present_name
from grampus.ledger.runs.graph_cache import read_definition
from grampus.ledger.runs.previous_release.earlier_access import has_all_keys
from grampus.ledger.runs.previous_release.earlier_versions import is_earlier_version
from grampus.ledger.runs.previous_release.stored_forms import form_to_store
from grampus.ledger.team_rows import awaits_team


def check_needed_version(tx: RunTransaction, needs: int) -> Refusal | None:
    """Returns a Refusal when some server may be unable to decode the definition. Call it before
    decoding the definition."""
    if needs <= tx.version:
        return None
    return Refusal(
        "conflict",
        f"this workflow needs apply version {needs}, and the cluster is at {tx.version}:"
        " grampus cluster status says who holds it back",
    )


def apply_workflow(
    tx: RunTransaction, command: ApplyWorkflow | ApplyWorkflow2
) -> tuple[int, bool] | Refusal:
    """Publishes a definition. If the newest version has the same content, no new version is
    created. Version numbers continue after those of trials, and of a deleted workflow."""
    if isinstance(command, ApplyWorkflow2) and (refusal := check_needed_version(tx, command.needs)):
        return refusal
    content = form_to_store(tx.version, unpack_definition(command.packed))
    workflow = read_definition(content)
    if workflow.name != command.name:
        return Refusal("conflict", f"the definition is not of {command.name!r}")
    if refusal := check_starts(tx, workflow) or check_origin(tx, workflow):
        return refusal
    db = tx.db
    row = db.one(
        "SELECT version, deleted, max(version, numbered) FROM workflow WHERE name = ?",
        (command.name,),
    )
    given = 0
    if row is not None:
        version, deleted, given = row
        newest = db.value(
            "SELECT content FROM workflow_version WHERE name = ? AND version = ?",
            (command.name, version),
        )
        # Publishing it again is what ends the options that the upgrade has given it.
        is_earlier = is_earlier_version(db, command.name, version)
        if newest == content and not deleted and not is_earlier:
            is_open = has_all_keys(db, command.name, version)
            if tx.actor is None or not (is_open or awaits_team(db, command.name, version)):
                return version, False
    version = given + 1
    db.execute(
        "INSERT INTO workflow (name, version, paused, deleted, applied_at) VALUES (?, ?, 0, 0, ?)"
        " ON CONFLICT (name) DO UPDATE SET version = excluded.version, deleted = 0,"
        " applied_at = excluded.applied_at",
        (command.name, version, command.at),
    )
    db.execute(
        "INSERT INTO workflow_version (name, version, content, bundle, applied_at)"
        " VALUES (?, ?, ?, ?, ?)",
        (command.name, version, content, workflow.bundle, command.at),
    )
    date_version(db, command.name, version)
    store_labels(db, workflow)
    renew_schedules(tx, command.at, workflow, version)
    tx.emit(WorkflowApplied, at=command.at, workflow=command.name, version=version)
    start_queued_runs(tx, command.at, command.name, f"version {version} was applied")
    return version, True


def pause_workflow(tx: RunTransaction, command: PauseWorkflow) -> str | Refusal:
    """Pauses or resumes a workflow. Resuming starts queued runs."""
    row = tx.db.one("SELECT paused FROM workflow WHERE name = ? AND deleted = 0", (command.name,))
    if row is None:
        return _not_found(command.name)
    if bool(row[0]) != command.paused:
        tx.db.execute(
            "UPDATE workflow SET paused = ? WHERE name = ?", (int(command.paused), command.name)
        )
        tx.emit(WorkflowPaused, at=command.at, workflow=command.name, paused=command.paused)
        start_queued_runs(tx, command.at, command.name, f"workflow {command.name} was resumed")
    return "paused" if command.paused else "active"


def delete_workflow(tx: RunTransaction, command: DeleteWorkflow) -> str | Refusal:
    """Deletes a workflow that has no unfinished runs, or whose runs count for its new name."""
    row = tx.db.one("SELECT version FROM workflow WHERE name = ? AND deleted = 0", (command.name,))
    if row is None:
        return _not_found(command.name)
    active: int = tx.db.value(
        "SELECT count(*) FROM run WHERE workflow = ?"
        " AND state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')",
        (command.name,),
    )
    if active and present_name(tx.db, command.name) == command.name:
        return Refusal("conflict", f"{active} runs of {command.name} are not finished: cancel them")
    tx.db.execute("UPDATE workflow SET deleted = 1, paused = 0 WHERE name = ?", (command.name,))
    remove_schedules(tx, command.at, command.name)
    tx.emit(WorkflowDeleted, at=command.at, workflow=command.name)
    return "deleted"


def _not_found(name: str) -> Refusal:
    return Refusal("not-found", f"there is no workflow {name}")
