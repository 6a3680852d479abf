"""Publishes events with their task's success, and starts their consumers in the same transaction.

No leader takes part, so a change of the leader can neither lose an event nor use one twice.
"""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec.structs import replace

from grampus.domain.airflow.assets import AssetEvent, prefix_of
from grampus.domain.flow.elements import element_number
from grampus.domain.run import AttemptState
from grampus.ledger.assets.commands import OfferAssetEvents, PostAssetEvent
from grampus.ledger.assets.consumers import record_uses, start_if_due
from grampus.ledger.assets.publishing import publish
from grampus.ledger.assets.rows import decode_event
from grampus.ledger.runs.apply.datasets.trials import trial_of_actor
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal, Retain
from grampus.ledger.runs.dataset_rows import trial_of
from grampus.ledger.runs.events import (
    AttemptFinished,
    AttemptSucceededLate,
    RunFinished,
    WorkflowApplied,
    WorkflowDeleted,
    WorkflowPaused,
)

_LIVE = "SELECT 1 FROM attempt WHERE run = ? AND task = ? AND attempt = ? AND ended IS NULL"
_MAX_DELETED_EVENTS = 10_000
_OBSERVED = frozenset({
    AttemptFinished, AttemptSucceededLate, RunFinished, WorkflowApplied, WorkflowDeleted,
    WorkflowPaused,
})  # fmt: skip


def offer_events(tx: RunTransaction, command: OfferAssetEvents) -> str | Refusal:
    if (row := read_run(tx, command.run)) is None:
        return Refusal("not-found", f"there is no run {command.run}")
    graph = tx.graph(row.workflow, row.version)
    key = row.id, graph.find(command.task), command.attempt
    if not graph.is_airflow or not tx.db.one(_LIVE, key):
        return Refusal("conflict", f"attempt {command.attempt} of {command.task} is over")
    if trial_of(tx.db, row.id):
        return "trial"
    tx.db.execute("INSERT OR REPLACE INTO asset_offer VALUES (?, ?, ?, ?)", (*key, command.events))
    return "offered"


def post_event(tx: RunTransaction, command: PostAssetEvent) -> int | Refusal:
    if trial_of_actor(tx):
        return Refusal("conflict", "a trial can't publish asset events, which start real runs")
    id = tx.next_revision()
    for name in publish(tx, command.at, command.prefix, decode_event(command.event)):
        start_if_due(tx, command.at, name)
    return id


def observe_for_assets(tx: RunTransaction, events: list[Any]) -> None:
    """Starts runs last, so that all outlets of a task arrive in the same run."""
    affected: list[str] = []
    at = 0
    for event in events:
        if type(event) not in _OBSERVED:
            continue
        at = event.at
        match event:
            case AttemptFinished(state=AttemptState.SUCCEEDED) | AttemptSucceededLate(counts=True):
                affected += _publish_offer(tx, event)
            case RunFinished():
                affected.append(tx.db.value("SELECT workflow FROM run WHERE id = ?", (event.run,)))
            case WorkflowApplied() | WorkflowDeleted():
                record_uses(tx, event.workflow)
                affected.append(event.workflow)
            case WorkflowPaused():
                affected.append(event.workflow)
    for name in dict.fromkeys(affected):
        start_if_due(tx, at, name)


def _publish_offer(tx: RunTransaction, end: AttemptFinished | AttemptSucceededLate) -> list[str]:
    offer = "asset_offer WHERE run = ? AND idx = ? AND attempt = ?"
    key = end.run, end.index, end.attempt
    data = tx.db.value(f"SELECT events FROM {offer}", key)
    if data is None or (row := read_run(tx, end.run)) is None:
        return []
    tx.db.execute(f"DELETE FROM {offer}", key)
    graph, number = tx.graph(row.workflow, row.version), element_number(end.index)
    step, index = graph.task(end.index).airflow, -1 if number is None else number
    assert step is not None
    consumers = []
    for offered in msgspec.json.decode(data, type=list[AssetEvent]):
        event = replace(offered, dag=step.dag, task=step.task, map_index=index)
        consumers += publish(tx, end.at, prefix_of(graph.workflow), event, row)
    return consumers


def forget_asset_events(tx: RunTransaction, command: Retain) -> None:
    tx.db.execute(
        "DELETE FROM asset_event WHERE id IN"
        " (SELECT id FROM asset_event WHERE kept = 0 AND at < ? ORDER BY at, id LIMIT ?)",
        (command.before, _MAX_DELETED_EVENTS),
    )
