"""Decides which alerts start no workflow, because they would go on starting each other.

Such an alert is recorded in a notification with the final state `stopped`.
"""

from __future__ import annotations

from grampus.ledger.alerts.events import NotificationChanged
from grampus.ledger.runs.apply.transaction import RunTransaction

#: A workflow that is in the chain of its alert starts nothing if the chain has this length. So a
#: workflow that repairs or retries another one gets this many tries.
MAX_ROUNDS = 3
#: No alert with a chain of this length starts a workflow.
MAX_CHAIN = 10
#: Alerts that are stopped for the same reason within this many ms share a notification, which
#: keeps the first MAX_KEPT of them.
SHARED_MS, MAX_KEPT = 600_000, 10
OWN_ALERT = "alerts about a run that an alert has started start no further runs"


def describe_loop(chain: str, name: str) -> str:
    """Returns why an alert about the workflow `name` must start no run, or ""."""
    names = chain.split(",") if chain else []
    if len(names) < (MAX_ROUNDS if name in names else MAX_CHAIN):
        return ""
    return (
        f"a loop was ended: {len(names)} alerts in a row ({', '.join(dict.fromkeys(names))}) have"
        " started runs that led to the next alert"
    )


def record_stop(tx: RunTransaction, at: int, channel: str, reason: str) -> tuple[int, int]:
    """Counts an alert that starts no run. Returns its notification, and the number of its
    alerts."""
    shared = tx.db.one(
        "UPDATE notification SET alerts = alerts + 1 WHERE id = (SELECT max(id) FROM notification"
        " WHERE channel = ?) AND state = 'stopped' AND error = ? AND opened >= ?"
        " RETURNING id, alerts",
        (channel, reason, at - SHARED_MS),
    )
    id, count = shared or (tx.next_revision(), 1)
    tx.emit(
        NotificationChanged, at=at, keep=False, notification=id, channel=channel, state="stopped"
    )
    if shared is None:
        tx.db.execute(
            "INSERT INTO notification (id, channel, state, try, epoch, next, waited, repeated,"
            " error, alerts, test, opened, ended)"
            " VALUES (?1, ?2, 'stopped', 0, 0, NULL, 0, 0, ?3, 1, 0, ?4, ?4)",
            (id, channel, reason, at),
        )
    return id, count
