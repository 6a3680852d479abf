"""The handlers for workers and their attempts, with all their checks and consequences."""

from __future__ import annotations

from grampus.ledger.airflow import handlers as airflow
from grampus.ledger.airflow.commands import DeclareEnding
from grampus.ledger.bookings import handlers as bookings
from grampus.ledger.bookings import starts
from grampus.ledger.bookings.commands import ReportAttempt2, StartBooked
from grampus.ledger.calls.handlers import move_drivers
from grampus.ledger.commands import Refusal
from grampus.ledger.elastic.handlers import forget_after_leave, remember_drain, warn_of_losses
from grampus.ledger.experiments.handlers import note_curves
from grampus.ledger.links.handlers import link_inputs
from grampus.ledger.notes.run_notes import find_failed_notebook, keep_output
from grampus.ledger.reservations.handlers import check_start, check_worker
from grampus.ledger.restores.handlers import note_start
from grampus.ledger.runs.apply import attempts, worker_sessions
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import (
    BeginLeadership,
    DrainWorker,
    EndWorkerSession,
    LoseAttempts,
    OpenWorkerSession,
    ReportAttempt,
    StartAttempts,
)
from grampus.ledger.services import guards
from grampus.ledger.services.handlers import reconcile_changed


def start_attempts(tx: RunTransaction, command: StartAttempts) -> object:
    return check_start(tx, command) or attempts.start_attempts(tx, command)


def start_booked(tx: RunTransaction, command: StartBooked) -> object:
    return check_start(tx, command) or starts.start_booked(tx, command)


def report_attempt(tx: RunTransaction, command: ReportAttempt) -> object:
    failed = find_failed_notebook(tx, command)
    if isinstance(command, ReportAttempt2):
        answer = bookings.report(tx, command)
    else:
        answer = attempts.report_attempt(tx, command)
    reconcile_changed(tx, command)
    if failed is not None and command.output is not None:
        keep_output(tx, *failed, command.output)
    if isinstance(command, ReportAttempt2):
        note_curves(tx, command)
    return answer


def declare_ending(tx: RunTransaction, command: DeclareEnding) -> object:
    answer = airflow.declare_ending(tx, command)
    if not isinstance(answer, Refusal):
        link_inputs(tx, command)
    return answer


def lose_attempts(tx: RunTransaction, command: LoseAttempts) -> object:
    before = len(tx.batch.events)
    answer = worker_sessions.lose_attempts(tx, command)
    reconcile_changed(tx, command)
    warn_of_losses(tx, tx.batch.events[before:])
    return answer


def open_session(tx: RunTransaction, command: OpenWorkerSession) -> object:
    if refusal := check_worker(tx, command):
        return refusal
    answer = guards.open_session(tx, command)
    reconcile_changed(tx, command)
    return answer


def end_session(tx: RunTransaction, command: EndWorkerSession) -> object:
    answer = worker_sessions.end_session(tx, command)
    reconcile_changed(tx, command)
    if not isinstance(answer, Refusal):
        forget_after_leave(tx, command)
    return answer


def drain_worker(tx: RunTransaction, command: DrainWorker) -> object:
    before = len(tx.batch.events)
    answer = guards.drain_worker(tx, command)
    move_drivers(tx, tx.batch.events[before:])
    reconcile_changed(tx, command)
    remember_drain(tx, command)
    return answer


def begin_leadership(tx: RunTransaction, command: BeginLeadership) -> object:
    answer = worker_sessions.begin_leadership(tx, command)
    if not isinstance(answer, Refusal):
        note_start(tx, command)
    return answer
