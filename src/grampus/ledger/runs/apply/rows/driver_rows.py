"""Reads which place a driver takes: how deeply its run is nested, and whether it is parked."""

from __future__ import annotations

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.parking import Parked
from grampus.ledger.apply_versions import PARKING_VERSION
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database


def driver_depth(db: Database, graph: Graph, run: str, index: int) -> int:
    """Returns 1 for the driver of a run without a parent, and so on; 0 for other tasks."""
    return run_depth(db, run) if graph.is_dynamic and index == DRIVER else 0


def read_parking(db: Database, run: str) -> tuple[Parked, str] | None:
    """Returns how the driver's newest attempt is parked, and why it keeps its process."""
    if db.value("SELECT value FROM meta WHERE key = 'apply_version'") < PARKING_VERSION:
        return None
    row = db.one(
        "SELECT state, keeps FROM parked_driver WHERE run = ?1 AND token ="
        " (SELECT token FROM attempt WHERE run = ?1 AND task = ?2 ORDER BY attempt DESC LIMIT 1)",
        (run, DRIVER),
    )
    return None if row is None else (Parked(row[0]), row[1])


def run_depth(db: Database, run: str) -> int:
    depth: int = db.value(
        "WITH RECURSIVE above (id) AS (SELECT ? UNION SELECT r.id FROM above a"
        " JOIN origin o ON o.run = a.id JOIN run r ON r.id = o.owner) SELECT count(*) FROM above",
        (run,),
    )
    return depth
