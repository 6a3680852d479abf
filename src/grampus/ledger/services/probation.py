"""Writes the table `service_probation`.

A version gets its row when its steps begin. The leader removes the row once the version has had
`least` requests (`scheduler/core/service_update.py`), which a busy service reaches in the first
step. A version that goes live with its row is *on probation*. One without steps gets a row if its
preflight had no request to replay (`queries/standbys.py`).
"""

from __future__ import annotations

from grampus.ledger.runs.apply.transaction import RunTransaction


def begin_probation(tx: RunTransaction, name: str, version: int, previous: int) -> None:
    tx.db.execute(
        "INSERT OR REPLACE INTO service_probation (service, version, previous) VALUES (?, ?, ?)",
        (name, version, previous),
    )


def pass_on_probation(tx: RunTransaction, name: str, live: int, version: int) -> None:
    """Puts a version on probation in place of the live one, whose replicas it takes over."""
    tx.db.execute(
        "UPDATE service_probation SET version = ? WHERE service = ? AND version = ?",
        (version, name, live),
    )


def end_probation(tx: RunTransaction, name: str, version: int) -> int | None:
    """Returns the version's predecessor, or None if it had no row."""
    previous: int | None = tx.db.value(
        "DELETE FROM service_probation WHERE service = ? AND version = ? RETURNING previous",
        (name, version),
    )
    return previous


def find_predecessor(tx: RunTransaction, name: str) -> int | None:
    """Returns the version that is kept because the live one is on probation, or None."""
    previous: int | None = tx.db.value(
        "SELECT p.previous FROM service_probation p JOIN service s ON s.name = p.service"
        " AND s.live = p.version WHERE p.service = ?",
        (name,),
    )
    return previous


def forget_replaced(tx: RunTransaction, name: str) -> None:
    """Deletes the rows of versions that neither serve nor will."""
    tx.db.execute(
        "DELETE FROM service_probation AS p WHERE service = ?1 AND NOT EXISTS ("
        " SELECT 1 FROM service s WHERE s.name = ?1"
        " AND (p.version = s.live OR p.version = s.version AND s.rejected IS NULL))",
        (name,),
    )
