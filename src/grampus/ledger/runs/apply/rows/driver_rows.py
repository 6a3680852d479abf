"""Reads how deeply a dynamic run is nested, which decides where its driver has room."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.flow.calls import DRIVER
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database, Value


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


def count_calls(db: Database, count: int, run: str) -> None:
    db.execute("UPDATE call_history SET calls = calls + ? WHERE run = ?", (count, run))


def add_call(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT INTO call (run, number, idx, due, cancelled, made, task, digest, made_after,"
        " line, preview, inputs, encoding, blob, size, data) VALUES (?, ?, ?, ?, 0, ?, ?, ?, ?,"
        " ?, ?, ?, ?, ?, ?, ?)",
        row,
    )


def set_later_uses(db: Database, later_uses: Value, run: str, number: int) -> None:
    db.execute(
        "UPDATE call SET later_uses = ? WHERE run = ? AND number = ?", (later_uses, run, number)
    )


def put_parked(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT INTO parked_driver (run, token, received, keeps, state) VALUES (?1, ?2, ?3, ?4,"
        " ?5) ON CONFLICT DO UPDATE SET token = ?2, received = ?3, keeps = ?4, state = ?5",
        row,
    )
