"""Handlers that start and preempt booked attempts, and store what else a report says."""

from __future__ import annotations

import msgspec

from grampus.domain.flow.elements import task_index
from grampus.domain.run import FINAL_ATTEMPT
from grampus.ledger.access.rows import has_users
from grampus.ledger.bookings.commands import Preempt, ReportAttempt2
from grampus.ledger.runs.apply.attempts import report_attempt
from grampus.ledger.runs.apply.booked.gangs import LiveMember, live_members, stop_attempts
from grampus.ledger.runs.apply.rows import result_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal, ReportAttempt

_REPORT_FIELDS = len(ReportAttempt.__struct_fields__)


def preempt(tx: RunTransaction, command: Preempt) -> bool | Refusal:
    """Gives an attempt its notice; for a member, its whole gang."""
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    found = tx.db.one(
        "SELECT a.run, a.task, a.attempt, r.workflow, r.version FROM attempt a"
        " JOIN run r ON r.id = a.run WHERE a.session = ? AND a.n = ? AND a.ended IS NULL",
        (command.session, command.n),
    )
    if found is None:
        return False
    run, index, attempt, workflow, version = found
    graph = tx.graph(workflow, version)
    if graph.task(index).preemptible is None:
        return Refusal("conflict", f"{graph.label(index)} of run {run} is not preemptible")
    live = [LiveMember(index, attempt, command.session, command.n)]
    if task_index(index) in graph.gangs:
        live = live_members(tx, run, task_index(index))
    reason = f"preempted for {_as_seen_by(tx, workflow, command.for_whom)}"
    return stop_attempts(tx, command.at, run, graph, live, reason, notice=True)


def _as_seen_by(tx: RunTransaction, workflow: str, for_whom: str) -> str:
    """Hides the run of another workflow, because viewers of this one may have no role on it."""
    run, slash, _ = for_whom.partition("/")
    if not slash or not has_users(tx.db):
        return for_whom
    is_own = tx.db.value("SELECT workflow FROM run WHERE id = ?", (run,)) == workflow
    return for_whom if is_own else "a job that is ahead in the queue"


def report(tx: RunTransaction, command: ReportAttempt2) -> str:
    """Records a report, and what the attempt has used and left. That is also kept if the attempt
    was given up before. Of several reports, the first one counts."""
    plain = ReportAttempt(*msgspec.structs.astuple(command)[:_REPORT_FIELDS])
    # The tasks that become ready with a split archive need a newer worker, so they must see it.
    is_split = _has_split_archive(tx, command)
    if is_split:
        _store_outcome(tx, command, "")
    answer = report_attempt(tx, plain, command.cause)
    cause = command.cause if answer == "done" else ""
    if not is_split:
        _store_outcome(tx, command, cause)
    elif cause:
        result_rows.set_first_cause(tx.db, cause, command.session, command.n)
    return answer


def _has_split_archive(tx: RunTransaction, command: ReportAttempt2) -> bool:
    if command.files is None:
        return False
    return tx.db.one("SELECT 1 FROM result_list WHERE hash = ?", (command.files.blob,)) is not None


def _store_outcome(tx: RunTransaction, command: ReportAttempt2, cause: str) -> None:
    if command.state not in FINAL_ATTEMPT:
        return
    parts = command.usage, command.summary, command.files
    result_rows.put_outcome(
        tx.db,
        (
            cause,
            *(None if part is None else msgspec.msgpack.encode(part) for part in parts),
            None if command.files is None else command.files.blob, command.session, command.n,
        ),
    )  # fmt: skip
