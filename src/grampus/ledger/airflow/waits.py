"""Stores and reads what an attempt of an Airflow task leaves for the next one of its try."""

from __future__ import annotations

import msgspec

from grampus.domain.airflow.requests import HandOver
from grampus.domain.airflow.waiting import frees_slots, lasting_waiters
from grampus.ledger.airflow.commands import HandOverTry
from grampus.ledger.runs.airflow_waits import read_wait
from grampus.ledger.runs.apply.rows import airflow_rows
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.queries.queries import RunQueries

_LIVE = "SELECT attempt FROM attempt WHERE run = ? AND task = ? AND ended IS NULL"


def hand_over_try(tx: RunTransaction, command: HandOverTry) -> str | Refusal:
    row = read_run(tx, command.run)
    if row is None:
        return Refusal("not-found", f"there is no run {command.run}")
    graph = tx.graph(row.workflow, row.version)
    index = graph.find(command.task)
    if index is None or tx.db.value(_LIVE, (row.id, index)) != command.attempt:
        return Refusal("conflict", f"attempt {command.attempt} of {command.task} is over")
    if not frees_slots(graph.task(index)):
        return Refusal("conflict", f"{command.task} has to wait in its slot")
    hand_over = msgspec.json.encode(command.hand_over)
    airflow_rows.put_hand_over(
        tx.db, row.id, index, command.attempt, hand_over, command.key, command.sealed
    )
    return "recorded"


def read_hand_over(queries: RunQueries, run: str, task: str) -> tuple[HandOver, str, bytes] | None:
    """Returns the last three fields of a task's `HandOverTry`."""
    db = queries.database
    with db.transaction():
        row = queries.run_inputs(run)
        graph = None if row is None else queries.graph(row[0], row[1])
        if graph is None or (index := graph.find(task)) is None:
            return None
        if (wait := read_wait(db, graph, run, index)) is None:
            return None
        sql = "SELECT key, sealed FROM airflow_wait WHERE run = ? AND idx = ?"
        key, sealed = db.one(sql, (run, index))
        return wait.hand_over, key, sealed


def is_crowded(queries: RunQueries, run: str, index: int) -> bool:
    """Returns True if a task's attempt has no slot, and earlier ones fill the lasting places."""
    row = queries.database.one(
        "SELECT s.id, a.n, s.slots, s.memory FROM attempt a JOIN session s ON s.id = a.session"
        " WHERE a.run = ? AND a.task = ? AND a.ended IS NULL AND a.slots = 0",
        (run, index),
    )
    if row is None:
        return False
    counts = queries.database.query(
        "SELECT r.workflow, r.version, count(*) FROM attempt a INDEXED BY attempt_live"
        " CROSS JOIN run r ON r.id = a.run"
        " WHERE a.ended IS NULL AND a.session = ? AND a.n < ? AND a.slots = 0 GROUP BY 1, 2",
        row[:2],
    )
    earlier: int = sum(
        count
        for workflow, version, count in list(counts)
        if (graph := queries.graph(workflow, version)) and graph.is_airflow
    )
    return earlier >= lasting_waiters(*row[2:])
