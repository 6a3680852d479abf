"""Lets leases grow, and tells losses that an outage of the servers has caused from others."""

from __future__ import annotations

from grampus.domain.cluster.lease import KEEP, MAX_GROWN_LEASE_MS
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import AttemptState
from grampus.domain.training.gangs import declared_lease
from grampus.domain.workflow import Task
from grampus.ledger import meta_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import GrantLeases, Refusal, ReportAttempt
from grampus.ledger.runs.events import LeaseGranted


def has_growing_lease(task: Task) -> bool:
    """Services keep the default lease, because their clients wait while it lasts."""
    return declared_lease(task) is None and task.endpoint is None


def grant_leases(tx: RunTransaction, command: GrantLeases) -> int | Refusal:
    """Extends the leases of live attempts. A lease never shrinks, because its worker may rely on
    it."""
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    count = 0
    for session, n, wanted in command.leases:
        lease = min(wanted, MAX_GROWN_LEASE_MS)
        if tx.db.one(
            "UPDATE attempt SET lease = ?3 WHERE session = ?1 AND n = ?2 AND ended IS NULL"
            " AND lease != ?4 AND lease < ?3 RETURNING 1",
            (session, n, lease, KEEP),
        ):
            tx.emit(LeaseGranted, at=command.at, keep=False, session=session, n=n, lease=lease)
            count += 1
    return count


def record_leadership(tx: RunTransaction, at: int) -> None:
    meta_rows.set_value(tx.db, "epoch_at", at)


def is_lost_without_leader(tx: RunTransaction, command: ReportAttempt) -> bool:
    """Returns True if the attempt was fenced, and the present leadership began after the last time
    that a server confirmed its worker."""
    if command.state != AttemptState.LOST:
        return False
    return ReasonCode.FENCED.is_in(command.error) and bool(
        tx.db.value(
            "SELECT value > ? - lease FROM meta, attempt"
            " WHERE key = 'epoch_at' AND session = ? AND n = ?",
            (command.when, command.session, command.n),
        )
    )
