"""Records the changes of a service."""

from __future__ import annotations

import msgspec
from msgspec import UNSET, UnsetType

from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import ServiceChanged

#: Maximum number of stored events of one service.
MAX_KEPT_EVENTS = 200


def record_change(
    tx: RunTransaction,
    at: int,
    name: str,
    change: str,
    by: str = "",
    *,
    share: int | UnsetType = UNSET,
    reason: str | UnsetType = UNSET,
) -> None:
    """Emits a ServiceChanged with the current numbers of the service. Also stores it in the history
    of the service, because events without a run have no index by service."""
    column = "CASE WHEN rejected IS NULL THEN version ELSE live END"
    if change == "probation-passed":
        column = "live"  # The next rollout may have begun.
    version, replicas = tx.db.one(f"SELECT {column}, replicas FROM service WHERE name = ?", (name,))
    event = tx.emit(
        ServiceChanged, at=at, keep=False, service=name, change=change, version=version,
        replicas=replicas, by=by, share=share, reason=reason,
    )  # fmt: skip
    tx.db.execute(
        "INSERT INTO service_event (service, revision, at, data) VALUES (?, ?, ?, ?)",
        (name, event.revision, at, msgspec.json.encode(event)),
    )
    tx.db.execute(
        "DELETE FROM service_event WHERE service = ? AND revision <="
        " (SELECT revision FROM service_event WHERE service = ?"
        " ORDER BY revision DESC LIMIT 1 OFFSET ?)",
        (name, name, MAX_KEPT_EVENTS),
    )
