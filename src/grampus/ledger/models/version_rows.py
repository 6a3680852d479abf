"""Changes versions and aliases for lineage and services."""

from __future__ import annotations

from grampus.storage.sqlite import Database


def set_metrics(db: Database, metrics: bytes, model: str, version: int) -> None:
    db.execute(
        "UPDATE model_version SET metrics = ? WHERE model = ? AND version = ?",
        (metrics, model, version),
    )


def mark_rolled_back(db: Database, model: str, alias: str) -> None:
    db.execute(
        "UPDATE model_alias SET rolled_back = 1 WHERE model = ? AND alias = ?", (model, alias)
    )
