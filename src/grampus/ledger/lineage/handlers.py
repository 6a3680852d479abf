"""Records lineage while models are added and promoted."""

from __future__ import annotations

import msgspec

from grampus.ledger.lineage.commands import MeasureVersion, RecordLineage, RecordRead
from grampus.ledger.models import version_rows
from grampus.ledger.models.apply import MAX_METRICS
from grampus.ledger.models.events import ModelChanged
from grampus.ledger.runs.apply.transaction import RunTransaction

#: The first reads of a run, and the last promotions of a version, that are kept.
MAX_READS, MAX_PROMOTIONS = 200, 200


def record_lineage(tx: RunTransaction, command: RecordLineage) -> None:
    key = command.model, command.version
    tx.db.execute("DELETE FROM lineage_due WHERE model = ? AND version = ?", key)
    if tx.db.changes():
        rows = [
            (*key, n, each.run, each.workflow, msgspec.json.encode(each))
            for n, each in enumerate(command.runs)
        ]
        tx.db.executemany("INSERT INTO lineage_run VALUES (?, ?, ?, ?, ?, ?)", rows)


def record_read(tx: RunTransaction, command: RecordRead) -> None:
    tx.db.execute(
        "INSERT OR IGNORE INTO run_read SELECT id, ?2, ?3 FROM run WHERE id = ?1"
        " AND (SELECT count(*) FROM run_read WHERE run = ?1) < ?4",
        (command.run, command.source, command.task, MAX_READS),
    )


def measure_version(tx: RunTransaction, command: MeasureVersion) -> None:
    key, where = (command.model, command.version), "WHERE model = ? AND version = ?"
    if (stored := tx.db.value(f"SELECT metrics FROM model_version {where}", key)) is None:
        return
    metrics = msgspec.json.decode(stored, type=dict[str, float])
    new = [item for item in command.metrics.items() if item[0] not in metrics]
    if added := dict(new[: MAX_METRICS - len(metrics)]):
        encoded = msgspec.json.encode(metrics | added, order="sorted")
        version_rows.set_metrics(tx.db, encoded, *key)
        tx.emit(
            ModelChanged, at=command.at, model=command.model, change="measured",
            version=command.version, alias="", by=command.by,
        )  # fmt: skip


def note_model_changes(tx: RunTransaction, events: list[object]) -> None:
    for event in events:
        if isinstance(event, ModelChanged) and event.change == "added":
            tx.db.execute(
                "INSERT INTO lineage_due SELECT model, version FROM model_version"
                " WHERE model = ? AND version = ? AND origin IS NOT NULL",
                (event.model, event.version),
            )
        elif isinstance(event, ModelChanged) and event.change == "alias":
            _note_promotion(tx, event)


def _note_promotion(tx: RunTransaction, event: ModelChanged) -> None:
    key = event.model, event.version
    tx.db.execute(
        "INSERT OR REPLACE INTO promotion VALUES (?, ?, ?, ?, ?)",
        (*key, event.at, event.alias, event.by),
    )
    tx.db.execute(
        "DELETE FROM promotion WHERE model = ?1 AND version = ?2 AND at < (SELECT at FROM promotion"
        " WHERE model = ?1 AND version = ?2 ORDER BY at DESC LIMIT 1 OFFSET ?3)",
        (*key, MAX_PROMOTIONS - 1),
    )
