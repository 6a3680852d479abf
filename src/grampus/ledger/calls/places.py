"""Reads which drivers take the places of a worker, and decides whether one is parked."""

from __future__ import annotations

from grampus.domain.flow.calls import DRIVER, DRIVERS_PER_DEPTH
from grampus.domain.flow.parking import MAX_KEPT, Parked
from grampus.ledger.calls.commands import ParkDriver
from grampus.ledger.runs.apply.rows.driver_rows import run_depth
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: A driver that was told to leave may have missed that, and gone on with a later outcome.
_DRIVERS_OF_WORKER = """
SELECT a.run, p.state FROM attempt a INDEXED BY attempt_live JOIN call_history h ON h.run = a.run
LEFT JOIN parked_driver p ON p.run = a.run AND p.token = a.token
    AND (p.keeps != '' OR p.received = h.ends)
WHERE a.session = ? AND a.ended IS NULL AND a.task = ?
"""


def decide_parking(db: Database, command: ParkDriver) -> Parked | None:
    """Returns the driver's new state, or None if it stays as it is."""
    session = db.value(
        "SELECT a.session FROM attempt a JOIN call_history h ON h.run = a.run"
        " WHERE a.run = ? AND a.task = ? AND a.token = ? AND a.ended IS NULL AND h.ends = ?",
        (command.run, DRIVER, command.token, command.received),
    )
    if session is None:
        return None
    states = dict(db.query(_DRIVERS_OF_WORKER, (session, DRIVER)))
    before = states[command.run]
    if before == Parked.KEPT:
        return None
    if command.keeps:
        if list(states.values()).count(Parked.KEPT) < MAX_KEPT:
            return Parked.KEPT
        return None if before == Parked.KEPT_IN_PLACE else Parked.KEPT_IN_PLACE
    if command.has_waited_long or before == Parked.LEAVING:
        return Parked.LEAVING
    placed = [run for run, state in states.items() if state in (None, Parked.KEPT_IN_PLACE)]
    if len(placed) < DRIVERS_PER_DEPTH:
        return None
    peers = [run_depth(db, run) for run in placed].count(run_depth(db, command.run))
    return Parked.LEAVING if peers >= DRIVERS_PER_DEPTH else None


def would_park(queries: RunQueries, command: ParkDriver) -> bool:
    with queries.database.transaction():
        return decide_parking(queries.database, command) is not None


def next_wake(queries: RunQueries) -> int | None:
    """Returns when the first timer of a suspended run ends."""
    due: int | None = queries.database.value(
        "SELECT min(due) FROM parked_driver WHERE due IS NOT NULL"
    )
    return due
