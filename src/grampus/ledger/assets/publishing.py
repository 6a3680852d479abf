"""Publishes the event of an asset: adds it to the history, and gives each consumer a copy."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from grampus.domain.access.roles import EVERYTHING
from grampus.domain.airflow.assets import AssetEvent, keys_of
from grampus.domain.definition.workflow_pattern import matches_workflow
from grampus.domain.workflow import Asset
from grampus.ledger.access.scopes import scope_of_run
from grampus.ledger.assets.commands import AssetUpdated
from grampus.ledger.assets.rows import WAITING, is_paused
from grampus.ledger.runs.apply.rows.run_rows import RunRow
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction

#: For each consumer and asset. Beyond it, the oldest events give way, with warnings.
MAX_WAITING_BYTES = 16 * 1024 * 1024
#: So many events of an asset that a DAG names outlive their retention.
KEPT_EVENTS = 100
_USE = "workflow = ? AND role = 'schedule' AND key = ?"


def publish(
    tx: RunTransaction, at: int, prefix: str, event: AssetEvent, source: RunRow | None = None
) -> list[str]:
    """Returns the DAGs that have got the event."""
    db, uri = tx.db, event.asset.uri
    event = replace(event, id=tx.emit(AssetUpdated, at=at, keep=False).revision, at=at)
    sql = "SELECT workflow, role, key, asset FROM asset_use WHERE prefix = ? AND key IN (?, ?)"
    uses = sorted(db.query(sql, (prefix, *keys_of(event.asset))))
    sender, data = source.workflow if source else "", msgspec.json.encode(event)
    db.execute(
        "INSERT INTO asset_event VALUES (?, ?, ?, ?, ?, ?, ?)",
        (event.id, prefix, uri, sender, at, int(bool(uses)), data),
    )
    db.execute(
        "UPDATE asset_event SET kept = 0 WHERE id = (SELECT id FROM asset_event"
        " WHERE prefix = ? AND uri = ? ORDER BY id DESC LIMIT 1 OFFSET ?)",
        (prefix, uri, KEPT_EVENTS),
    )
    consumers = []
    for workflow, role, key, declared in uses:
        if role != "schedule":
            continue
        if source and not _share_scope(tx, source, workflow):
            loss = (
                f"an event of {uri[:200]} wasn't delivered, because its producer and a consumer"
                " are outside each other's scope. Deploy both as an author whose role covers both"
            )
        else:
            # Tasks look their events up by the name that their own DAG gives the asset.
            name = msgspec.json.decode(declared, type=Asset).name or event.asset.name
            loss = _deliver(
                tx, workflow, key, replace(event, asset=replace(event.asset, name=name))
            )
            consumers.append(workflow)
        if loss:
            db.execute(f"UPDATE asset_use SET loss = ? WHERE {_USE}", (loss, workflow, key))
            if source:
                add_warning(tx, source.id, loss)
    return consumers


def _share_scope(tx: RunTransaction, source: RunRow, consumer: str) -> bool:
    """The producer starts the consumer, and the consumer reads the producer's data."""
    theirs = tx.db.value(
        "SELECT s.pattern FROM workflow w JOIN version_scope s"
        " ON s.workflow = w.name AND s.version = w.version WHERE w.name = ?",
        (consumer,),
    )
    may_start = matches_workflow(scope_of_run(tx.db, source.id).pattern, consumer)
    return may_start and matches_workflow(theirs or EVERYTHING, source.workflow)


def _deliver(tx: RunTransaction, workflow: str, key: str, event: AssetEvent) -> str:
    """Returns a warning if older events had to give way."""
    db, data, loss = tx.db, msgspec.json.encode(event), ""
    db.execute(
        "INSERT INTO asset_delivery VALUES (?, '', ?, ?, ?, '', ?)",
        (workflow, key, int(not is_paused(db, workflow)), event.id, data),
    )
    size = db.value(f"SELECT bytes FROM asset_use WHERE {_USE}", (workflow, key)) + len(data)
    while size > MAX_WAITING_BYTES:
        sql = f"SELECT counts, event, length(data) FROM {WAITING} AND key = ?"
        *oldest, length = db.one(f"{sql} ORDER BY counts, event LIMIT 1", (workflow, key))
        sql = f"DELETE FROM {WAITING} AND key = ? AND counts = ? AND event = ?"
        db.execute(sql, (workflow, key, *oldest))
        size -= length
        loss = (
            f"over {MAX_WAITING_BYTES >> 20} MiB of events of {event.asset.uri[:200]} were waiting"
            f" for {workflow}, so its run doesn't get the oldest ones"
        )
    db.execute(f"UPDATE asset_use SET bytes = ? WHERE {_USE}", (size, workflow, key))
    return loss
