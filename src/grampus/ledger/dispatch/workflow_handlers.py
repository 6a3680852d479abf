"""The handlers that publish, pause and delete workflows and services, and change their models."""

from __future__ import annotations

from typing import Any

from grampus.ledger.access.scopes import keep_scope
from grampus.ledger.assets.consumers import start_if_due
from grampus.ledger.backfills.handlers import refuse_unfinished
from grampus.ledger.commands import Refusal
from grampus.ledger.date_states.observe import close_accepted
from grampus.ledger.dates import accepting
from grampus.ledger.dates.commands import AcceptTicks
from grampus.ledger.dates.pruning import delete_hidden
from grampus.ledger.deployments.gone import forget_gone, take_over_pause
from grampus.ledger.deployments.handlers import forget_member, forget_pause
from grampus.ledger.dispatch.run_handlers import keep_inputs
from grampus.ledger.following.apply import follow_workflows
from grampus.ledger.following.handlers import ask_for_trial
from grampus.ledger.homes.handlers import delete_with_project
from grampus.ledger.lineage.handlers import note_model_changes
from grampus.ledger.pauses.unstarted_runs import resume_unstarted
from grampus.ledger.pools.handlers import record_pools, refuse_pools
from grampus.ledger.reservations.handlers import check_versions
from grampus.ledger.runs.apply.rows.pause_rows import Pause, set_end
from grampus.ledger.runs.apply.transaction import Handler, RunTransaction
from grampus.ledger.runs.apply.workflows import schedules, workflows
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    ApplyWorkflow2,
    DeleteWorkflow,
    PauseSchedule,
    PauseWorkflow,
    SubmitTrial,
    unpack_definition,
)
from grampus.ledger.runs.graph_cache import read_definition
from grampus.ledger.services import apply as services
from grampus.ledger.services import guards, health
from grampus.ledger.services.commands import ApplyService, DeleteService, ReportHealth
from grampus.ledger.services.exposure import judge_exposure
from grampus.ledger.services.handlers import reconcile_changed
from grampus.ledger.topics.handlers import update_topics
from grampus.ledger.vault.choices import unmark_deleted


def apply_workflow(tx: RunTransaction, command: ApplyWorkflow | ApplyWorkflow2) -> object:
    publish = _store_version if isinstance(command, ApplyWorkflow) else _check_and_store
    with keep_scope(tx, command.name):
        return check_versions(publish, tx, command)


def _check_and_store(tx: RunTransaction, command: ApplyWorkflow2) -> object:
    if refusal := workflows.check_needed_version(tx, command.needs):
        return refusal
    workflow = read_definition(unpack_definition(command.packed))
    answer = (
        refuse_pools(tx, workflow)
        or guards.refuse_definition(workflow)
        or _store_version(tx, command)
    )
    if not isinstance(answer, Refusal):
        record_pools(tx, command, workflow)
    return answer


def _store_version(tx: RunTransaction, command: ApplyWorkflow | ApplyWorkflow2) -> object:
    answer = guards.apply_workflow(tx, command)
    if not isinstance(answer, Refusal):
        follow_workflows(tx, command.at, command.name)
        update_topics(tx, command.at, command.name)
    return answer


def submit_trial(tx: RunTransaction, command: SubmitTrial) -> object:
    with keep_scope(tx, command.workflow):
        return check_versions(_start_trial, tx, command)


def _start_trial(tx: RunTransaction, command: SubmitTrial) -> object:
    if refusal := workflows.check_needed_version(tx, command.needs):
        return refusal
    workflow = read_definition(unpack_definition(command.packed))
    if refusal := refuse_pools(tx, workflow):
        return refusal
    answer = guards.refuse_definition(workflow) or guards.submit_trial(tx, command)
    if not isinstance(answer, Refusal):
        ask_for_trial(tx, command)
        record_pools(tx, command, workflow)
    keep_inputs(tx, command)
    return answer


def pause_workflow(tx: RunTransaction, command: PauseWorkflow) -> object:
    name, verb = command.name, "stop" if command.paused else "restart"
    if not command.paused:
        resume_unstarted(tx, command.at, name)  # They are older than the queued runs.
    answer = guards.refuse_service(tx, name, verb) or workflows.pause_workflow(tx, command)
    forget_pause(tx, command)
    if not isinstance(answer, Refusal):
        set_end(tx, command.at, "workflow", name, Pause())
    return answer


def pause_schedule(tx: RunTransaction, command: PauseSchedule) -> object:
    answer = schedules.pause_schedule(tx, command)
    take_over_pause(tx, command)
    set_end(tx, command.at, "schedule", command.workflow, Pause())
    start_if_due(tx, command.at, command.workflow)
    return answer


def accept_ticks(tx: RunTransaction, command: AcceptTicks) -> object:
    if refusal := accepting.accept_ticks(tx, command):
        return refusal
    close_accepted(tx, command)
    return None


def delete_workflow(tx: RunTransaction, command: DeleteWorkflow) -> object:
    at, name = command.at, command.name
    if delete_hidden(tx, name):
        return "deleted"
    answer = (
        refuse_unfinished(tx, command)
        or guards.refuse_service(tx, name, "delete")
        or workflows.delete_workflow(tx, command)
    )
    if isinstance(answer, Refusal):
        return answer
    follow_workflows(tx, at, name)
    update_topics(tx, at, name)
    _forget_name(tx, command)
    forget_gone(tx, command)
    set_end(tx, at, "workflow", name, Pause())
    return answer


def delete_service(tx: RunTransaction, command: DeleteService) -> object:
    answer = services.delete_service(tx, command)
    reconcile_changed(tx, command)
    if not isinstance(answer, Refusal):
        _forget_name(tx, command)
    return answer


def _forget_name(tx: RunTransaction, command: DeleteWorkflow | DeleteService) -> None:
    with delete_with_project(tx, command.name):
        forget_member(tx, command)
    unmark_deleted(tx, command.name)


def apply_service(tx: RunTransaction, command: ApplyService) -> object:
    with keep_scope(tx, command.name):
        return change_service(services.apply_service, tx, command)


def change_service(change: Handler, tx: RunTransaction, command: Any) -> object:
    """Applies a command that can start replicas, unless they belong in a reserved group."""

    def change_and_reconcile(tx: RunTransaction, command: Any) -> object:
        answer = change(tx, command)
        reconcile_changed(tx, command)
        return answer

    return check_versions(change_and_reconcile, tx, command)


def report_health(tx: RunTransaction, command: ReportHealth) -> object:
    answer = health.report_health(tx, judge_exposure(tx, command))
    reconcile_changed(tx, command)
    return answer


def change_model(change: Handler, tx: RunTransaction, command: Any) -> object:
    """Applies a command that adds a version or moves an alias, which services may follow."""
    before = len(tx.batch.events)
    answer = change(tx, command)
    reconcile_changed(tx, command)
    note_model_changes(tx, tx.batch.events[before:])
    return answer
