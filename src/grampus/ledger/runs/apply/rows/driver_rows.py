"""Reads how deeply a dynamic run is nested, which decides where its driver has room."""

from __future__ import annotations

from grampus.domain.flow.calls import DRIVER
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database


def driver_depth(db: Database, graph: Graph, run: str, index: int) -> int:
    """Returns 1 for the driver of a run without a parent, and so on; 0 for other tasks."""
    return run_depth(db, run) if graph.is_dynamic and index == DRIVER else 0


def run_depth(db: Database, run: str) -> int:
    depth: int = db.value(
        "WITH RECURSIVE above (id) AS (SELECT ? UNION SELECT r.id FROM above a"
        " JOIN origin o ON o.run = a.id JOIN run r ON r.id = o.owner) SELECT count(*) FROM above",
        (run,),
    )
    return depth
