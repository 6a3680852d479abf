"""The handlers that start, change and delete runs, with all their checks and consequences."""

from __future__ import annotations

from functools import partial
from typing import Any

from grampus.ledger.access.owners import refuse_orphaned_retry
from grampus.ledger.approvals.handlers import refuse_bypass, send_questions
from grampus.ledger.assets.consumers import forget_consumed
from grampus.ledger.assets.handlers import forget_asset_events
from grampus.ledger.backfills import apply as backfills
from grampus.ledger.backfills.commands import FireBackfill
from grampus.ledger.backfills.handlers import forget_oldest
from grampus.ledger.calls import handlers as calls
from grampus.ledger.datasets.trial_guard import forget_marks, guard_real_data, mark_follower
from grampus.ledger.date_states.observe import record_failed_start
from grampus.ledger.following import apply as following
from grampus.ledger.following.commands import FireFollower
from grampus.ledger.models.run_models import forget_models, keep_models
from grampus.ledger.notes.run_notes import forget_notes, keep_notes
from grampus.ledger.packages.handlers import delete_pins_with_runs
from grampus.ledger.pools.handlers import forget_trials
from grampus.ledger.reservations.handlers import check_versions
from grampus.ledger.runs.apply import control, parts, runs, task_control
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.work import decisions
from grampus.ledger.runs.apply.workflows import trials
from grampus.ledger.runs.commands import DeleteRun, ExpireRun, Retain, RetryRun, SubmitRun
from grampus.ledger.runs.events import RunRetried, RunSubmitted
from grampus.ledger.runs.flow_commands import CancelTask, DecideTasks, SetTask, SubmitPart
from grampus.ledger.services.guards import refuse_endpoint, refuse_replica
from grampus.ledger.services.handlers import reconcile_changed
from grampus.ledger.services.old_versions import forget_version
from grampus.ledger.tick_windows import covered_dates
from grampus.ledger.topics.handlers import forget_outcomes


def submit_run(tx: RunTransaction, command: SubmitRun) -> object:
    answer = (
        covered_dates.refuse_new_run(tx, command)
        or refuse_replica(tx, command.workflow, command.version)
        or trials.refuse_trial_version(tx, command)
        or runs.submit_run(tx, command)
    )
    # Submits are frequent and most workflows need neither, so these checks need no query.
    graph = tx.find_graph(command.workflow, command.version)
    if graph is not None and graph.notes:
        keep_notes(tx, command.run)
    if graph is not None and graph.models:
        keep_models(tx, command.run)
    return answer


def keep_inputs(tx: RunTransaction, cause: Any) -> None:
    """Fixes the versions of the notes and models of the run that a command or an event names. The
    run may not exist."""
    keep_notes(tx, cause.run)
    keep_models(tx, cause.run)


def fire_backfill(tx: RunTransaction, command: FireBackfill) -> object:
    answer = backfills.fire_backfill(tx, command)
    keep_inputs(tx, command)
    if answer == "failed":
        record_failed_start(tx, command)
    return answer


def fire_follower(tx: RunTransaction, command: FireFollower) -> object:
    answer = following.fire_follower(tx, command)
    keep_inputs(tx, command)
    if answer == "run":
        mark_follower(tx, command)
    return answer


def submit_part(tx: RunTransaction, command: SubmitPart) -> object:
    return covered_dates.refuse_retry(tx, command) or guard_real_data(_start_part, tx, command)


def _start_part(tx: RunTransaction, command: SubmitPart) -> object:
    answer = (
        refuse_replica(tx, command.workflow, command.version)
        or refuse_endpoint(tx, command.source, "restart")
        or parts.submit_part(tx, command)
    )
    keep_inputs(tx, command)
    return answer


def retry_run(tx: RunTransaction, command: RetryRun) -> object:
    return (
        refuse_orphaned_retry(tx, command)
        or covered_dates.refuse_retry(tx, command)
        or guard_real_data(partial(check_versions, _start_round), tx, command)
    )


def _start_round(tx: RunTransaction, command: RetryRun) -> object:
    answer = refuse_endpoint(tx, command.run, "restart") or trials.retry_run(tx, command)
    keep_inputs(tx, command)
    return answer


def decide_tasks(tx: RunTransaction, command: DecideTasks) -> object:
    before = len(tx.batch.events)
    answer = decisions.decide_tasks(tx, command)
    events = tx.batch.events[before:]
    for event in events:
        if isinstance(event, RunSubmitted | RunRetried):
            keep_inputs(tx, event)
    send_questions(tx, events)
    return answer


def cancel_task(tx: RunTransaction, command: CancelTask) -> object:
    return (
        refuse_bypass(tx, command)
        or calls.cancel_call(tx, command)
        or refuse_endpoint(tx, command.run, "stop")
        or task_control.cancel_task(tx, command)
    )


def set_task(tx: RunTransaction, command: SetTask) -> object:
    return (
        refuse_bypass(tx, command)
        or calls.refuse_edit(tx, command)
        or refuse_endpoint(tx, command.run, "stop")
        or task_control.set_task(tx, command)
    )


def expire_run(tx: RunTransaction, command: ExpireRun) -> object:
    answer = calls.limit_cleanup(tx, command, control.expire_run(tx, command))
    reconcile_changed(tx, command)
    return answer


def delete_run(tx: RunTransaction, command: DeleteRun) -> object:
    with delete_pins_with_runs(tx, command):
        answer = trials.delete_run(tx, command)
        _forget_run(tx, command.run)
    return answer


def retain(tx: RunTransaction, command: Retain) -> object:
    with delete_pins_with_runs(tx, command):
        deleted = trials.retain(tx, command)
        for run in deleted:
            _forget_run(tx, run)
        forget_oldest(tx, command)
        forget_outcomes(tx, command)
        forget_trials(tx)
    forget_marks(tx)
    forget_asset_events(tx, command)
    return deleted


def _forget_run(tx: RunTransaction, run: str) -> None:
    """Deletes what other features have stored for a run that may have been deleted."""
    forget_version(tx, run)
    forget_notes(tx, run)
    forget_models(tx, run)
    forget_consumed(tx, run)
