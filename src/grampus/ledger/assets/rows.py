"""Reads the state of a DAG that is scheduled on assets, for handlers and queries alike."""

from __future__ import annotations

import msgspec

from grampus.domain.airflow.assets import AssetEvent, key_of, unmet
from grampus.domain.workflow import AssetCondition, Workflow
from grampus.ledger.runs.apply.overlap import PUBLISHED
from grampus.storage.sqlite import Database

WAITING = "asset_delivery WHERE workflow = ? AND run_id = ''"
decode_event = msgspec.json.Decoder(AssetEvent).decode


def read_delivered(db: Database, workflow: str, run_id: str = "") -> list[AssetEvent]:
    """Returns the events of a run, or else those that wait, oldest first. If a schedule names an
    asset both by its name and by its URI, each event has two rows."""
    rows = db.query(
        "SELECT max(data) FROM asset_delivery WHERE workflow = ? AND run_id = ?"
        " GROUP BY event ORDER BY event",
        (workflow, run_id),
    )
    return [decode_event(data) for (data,) in rows]


def read_unmet(db: Database, workflow: str, condition: AssetCondition) -> AssetCondition | None:
    sql = f"SELECT 1 FROM {WAITING} AND key = ? AND counts = 1 LIMIT 1"
    return unmet(condition, lambda asset: db.one(sql, (workflow, key_of(asset))) is not None)


def is_paused(db: Database, workflow: str) -> bool:
    sql = "SELECT s.paused OR w.paused FROM schedule s JOIN workflow w ON w.name = s.workflow"
    return bool(db.value(f"{sql} WHERE s.workflow = ?", (workflow,)))


def is_full(db: Database, workflow: Workflow) -> bool:
    """As in Airflow, queued runs count too, so that events gather instead of runs."""
    unfinished: int = db.value(
        "SELECT count(*) FROM run WHERE workflow = ?"
        f" AND state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING') AND {PUBLISHED}",
        (workflow.name,),
    )
    return workflow.max_active_runs is not None and unfinished >= workflow.max_active_runs
