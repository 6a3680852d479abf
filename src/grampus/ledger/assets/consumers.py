"""Records which assets a DAG names, and starts its run once its condition holds."""

from __future__ import annotations

import msgspec

from grampus.domain.airflow.assets import (
    RUN_TYPES,
    AssetEvent,
    assets_in,
    condition_of,
    key_of,
    keys_of,
    prefix_of,
)
from grampus.domain.airflow.dates import NO_DATE, TIMETABLE, to_datetime
from grampus.domain.workflow import Asset, Workflow
from grampus.ids import run_id_of_key
from grampus.ledger.airflow import dag_run_rows
from grampus.ledger.assets.rows import (
    WAITING,
    decode_event,
    is_full,
    is_paused,
    read_delivered,
    read_unmet,
)
from grampus.ledger.runs.apply.progress import check_queue
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.runs import create_run, find_free_id
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.runs.dag_rows import find_named_run

_VERSION = "SELECT version FROM workflow WHERE name = ? AND deleted = 0"


def record_uses(tx: RunTransaction, name: str) -> None:
    """Call it when a workflow is published or deleted."""
    db, uses, prefix = tx.db, {}, ""
    if (version := db.value(_VERSION, (name,))) is not None:
        workflow = tx.definition(name, version)
        uses = _uses_of(workflow)
        prefix = prefix_of(workflow) if uses else ""
    sql = "DELETE FROM asset_use WHERE workflow = ? RETURNING role, key, prefix, loss"
    before = sorted(db.query(sql, (name,)))
    losses = {(role, key): loss for role, key, _, loss in before}
    awaited = {key for role, key in uses if role == "schedule"}
    if awaited != {key for role, key in losses if role == "schedule"}:
        _carry_over(tx, name, awaited)
    for (role, key), asset in uses.items():
        size = db.value(f"SELECT sum(length(data)) FROM {WAITING} AND key = ?", (name, key)) or 0
        db.execute(
            "INSERT INTO asset_use VALUES (?, ?, ?, ?, ?, ?, ?)",
            (
                name,
                role,
                key,
                prefix,
                msgspec.json.encode(asset),
                size,
                losses.get((role, key), ""),
            ),
        )
    for _, key, old, _ in before:
        if not db.one("SELECT 1 FROM asset_use WHERE prefix = ? AND key = ? LIMIT 1", (old, key)):
            sql = "UPDATE asset_event SET kept = 0 WHERE prefix = ? AND uri = ? AND kept = 1"
            db.execute(sql, (old, key.partition(" ")[2]))


def _uses_of(workflow: Workflow) -> dict[tuple[str, str], Asset]:
    uses = [("schedule", each) for each in assets_in(condition_of(workflow))]
    for step in filter(None, (task.airflow for task in workflow.tasks)):
        uses += [("inlet", each) for each in step.inlets]
        uses += [("outlet", each) for each in step.outlets or ()]
    return {(role, key_of(asset)): asset for role, asset in uses}


def _carry_over(tx: RunTransaction, name: str, awaited: set[str]) -> None:
    """Events keep waiting if the new schedule has their asset, however it refers to it."""
    rows = tx.db.query(f"DELETE FROM {WAITING} RETURNING counts, event, data", (name,))
    for counts, event, data in sorted(rows):
        for key in sorted(awaited.intersection(keys_of(decode_event(data).asset))):
            sql = "INSERT OR REPLACE INTO asset_delivery VALUES (?, '', ?, ?, ?, '', ?)"
            tx.db.execute(sql, (name, key, counts, event, data))


def start_if_due(tx: RunTransaction, at: int, name: str) -> None:
    """Creates one run, which consumes all waiting events."""
    db = tx.db
    if not db.one(f"SELECT 1 FROM {WAITING} LIMIT 1", (name,)) or is_paused(db, name):
        return
    graph = tx.graph(name, version := db.value(_VERSION, (name,)))
    workflow, condition = graph.workflow, condition_of(graph.workflow)
    if condition is None or read_unmet(db, name, condition) or is_full(db, workflow):
        return
    events = read_delivered(db, name)
    newest, tick = events[-1], events[-1].at
    while find_named_run(db, name, "run_id", run_id := _run_id(workflow, tick)):
        tick += 1
    request = f"assets:{name}:{newest.id}"
    run = find_free_id(tx, run_id_of_key(request), request)
    submit = SubmitRun(at, run, name, version, _params(workflow, tick, events), request, 0, tick)
    # The schedule starts the run, not whoever has sent the current command.
    actor, tx.actor = tx.actor, None
    cause = newest.id, newest.asset.name[:200]
    create_run(tx, submit, graph, check_queue(tx, name).reason, event=cause)
    tx.actor = actor
    date = tick if workflow.airflow_rules == 2 else None
    dag_run_rows.add_dag_run(db, run, name, run_id, date, None, "")
    sql = "UPDATE asset_delivery SET run = ?, run_id = ? WHERE workflow = ? AND run_id = ''"
    db.execute(sql, (run, run_id, name))
    sql = "SELECT loss FROM asset_use WHERE workflow = ? AND loss != ''"
    for (loss,) in sorted(db.query(sql, (name,))):
        add_warning(tx, run, loss)
    db.execute("UPDATE asset_use SET bytes = 0, loss = '' WHERE workflow = ?", (name,))


def _run_id(workflow: Workflow, tick: int) -> str:
    return f"{RUN_TYPES[workflow.airflow_rules]}__{to_datetime(tick).isoformat()}"


def _params(workflow: Workflow, tick: int, events: list[AssetEvent]) -> bytes:
    starts, ends = zip(*(each.interval or (each.at, each.at) for each in events), strict=True)
    params = {param.name: param.default for param in workflow.params}
    own = {
        "run_id": _run_id(workflow, tick),
        "logical_date": to_datetime(tick).isoformat() if workflow.airflow_rules == 2 else NO_DATE,
        TIMETABLE: {**(params.get(TIMETABLE) or {}), "of_events": (min(starts), max(ends))},
    }
    return msgspec.json.encode(params | own)


def forget_consumed(tx: RunTransaction, run: str) -> None:
    """The events of a deleted run stay for as long as it has a rerun."""
    row = tx.db.one("SELECT workflow, run_id FROM asset_delivery WHERE run = ? LIMIT 1", (run,))
    if row is None or not run:
        return
    heir = tx.db.value(
        "SELECT id FROM run WHERE workflow = ?"
        " AND json_extract(CAST(params AS TEXT), '$.run_id') = ? ORDER BY seq DESC LIMIT 1",
        row,
    )
    if heir is None:
        tx.db.execute("DELETE FROM asset_delivery WHERE run = ?", (run,))
    else:
        tx.db.execute("UPDATE asset_delivery SET run = ? WHERE run = ?", (heir, run))
