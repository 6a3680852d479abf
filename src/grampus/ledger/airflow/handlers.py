"""Records the endings that the attempts of Airflow tasks declare."""

from __future__ import annotations

import msgspec

from grampus.domain.flow.elements import task_index
from grampus.ledger.airflow.commands import DeclareEnding
from grampus.ledger.runs.apply.rows import airflow_rows
from grampus.ledger.runs.apply.rows.run_rows import read_run, table_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal

_LIVE = "SELECT 1 FROM attempt WHERE run = ? AND task = ? AND attempt = ? AND ended IS NULL"


def declare_ending(tx: RunTransaction, command: DeclareEnding) -> str | Refusal:
    db, ending, attempt = tx.db, command.ending, command.attempt
    row = read_run(tx, command.run)
    if row is None:
        return Refusal("not-found", f"there is no run {command.run}")
    graph = tx.graph(row.workflow, row.version)
    index = graph.find(command.task)
    if index is None or not graph.is_airflow or not db.one(_LIVE, (row.id, index, attempt)):
        return Refusal("conflict", f"attempt {attempt} of {command.task} is over")
    downstream = set(graph.all_downstream([task_index(index)] if ending.skips else []))
    for name in ending.skips:
        if graph.index.get(name) not in downstream:
            return Refusal(
                "conflict", f"{command.task} can't skip {name[:64]}, which isn't downstream of it"
            )
    key = row.id, index
    this_try = (
        db.value("SELECT round FROM run WHERE id = ?", (row.id,)),
        db.value(f"SELECT failures FROM {table_of(index)} WHERE run = ? AND idx = ?", key),
    )
    looks = db.value(
        "SELECT looks + (attempt != ?) FROM airflow_ending"
        " WHERE run = ? AND idx = ? AND round = ? AND failures = ?",
        (attempt, *key, *this_try),
    )
    airflow_rows.put_ending(
        db,
        (
            *key, attempt, ending.state, ending.reason, msgspec.json.encode(ending.lengths),
            ending.due, *this_try, looks or 1, ending.saved,
        ),
    )  # fmt: skip
    airflow_rows.put_skips(
        db, [(row.id, graph.index[name], index, attempt) for name in ending.skips]
    )
    reader = graph.label(task_index(index))
    airflow_rows.add_inputs(
        db, [(row.id, reader, each.workflow, each.tick, each.task) for each in ending.inputs]
    )
    return "declared"
