"""Marks the replicas that finish their open requests before they end.

Gateways send a *retiring* replica no new requests, and the plan counts it as stopping. It ends when
the leader proposes `RetireReplicas` (`scheduler/core/retiring.py`), or returns if the service needs
it first. Surplus replicas of a service that follows its load end in the same way (`scaling.py`).
"""

from __future__ import annotations

from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import ServiceChanged
from grampus.ledger.services.plan import Replica, Target

#: True for a replica `p` whose process can have open requests.
_MAY_HAVE_REQUESTS = """
EXISTS (
    SELECT 1 FROM attempt a JOIN session s ON s.id = a.session
    JOIN endpoint e ON e.session = a.session AND e.n = a.n
    WHERE a.run = p.run AND a.task = 0 AND a.ended IS NULL AND s.silent IS NULL AND e.has_answered
)
"""


def begin_retiring(tx: RunTransaction, at: int, name: str, run: str, why: str) -> bool:
    """Returns False if the replica should end at once. The notebook server does, because its
    browsers always have open requests."""
    if "." in name:
        return False
    version = tx.db.value(
        "UPDATE replica AS p SET stopping = ?1, leaving = coalesce(leaving, ?1), ends_for = ?2"
        f" WHERE service = ?3 AND run = ?4 AND {_MAY_HAVE_REQUESTS} RETURNING version",
        (at, why, name, run),
    )
    if version is None:
        return False
    _announce(tx, at, name, version, "retiring")
    return True


def list_finished(tx: RunTransaction, name: str) -> list[tuple[str, str]]:
    """Returns the retiring replicas whose process has ended or is unreachable, with the reasons
    for their end."""
    return list(
        tx.db.query(
            "SELECT run, ends_for FROM replica p WHERE service = ? AND ends_for IS NOT NULL"
            f" AND NOT {_MAY_HAVE_REQUESTS} ORDER BY run",
            (name,),
        )
    )


def recall(
    tx: RunTransaction, at: int, name: str, target: Target, replicas: list[Replica]
) -> list[Replica]:
    """Returns the replicas, after those that are needed again have stopped retiring. So a rollback
    doesn't wait for the requests of the very replica that it returns to."""
    if target.next:
        return replicas
    rows = tx.db.query("SELECT run FROM replica WHERE service = ? AND ends_for NOT NULL", (name,))
    retiring = {run for (run,) in rows}
    current = [
        each
        for each in replicas
        if each.version == target.version and not (each.outdated or each.draining)
    ]
    missing = max(target.wanted - sum(not each.stopping for each in current), 0)
    recalled = [each.run for each in current if each.run in retiring and each.answers][:missing]
    for run in recalled:
        tx.db.execute(
            "UPDATE replica SET stopping = NULL, leaving = NULL, ends_for = NULL"
            " WHERE service = ? AND run = ?",
            (name, run),
        )
        _announce(tx, at, name, target.version, "recalled")
    return [each._replace(stopping=False) if each.run in recalled else each for each in replicas]


def _announce(tx: RunTransaction, at: int, name: str, version: int, change: str) -> None:
    """Wakes the gateways and the leader. The story has a line only when the replica ends."""
    replicas = tx.db.value("SELECT replicas FROM service WHERE name = ?", (name,))
    tx.emit(
        ServiceChanged, at=at, keep=False, service=name, change=change, version=version,
        replicas=replicas,
    )  # fmt: skip
