"""Fills Airflow 2's tables of datasets and their events, and reads the events of a task."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from grampus.domain.airflow.assets import AssetEvent, number_of
from grampus.domain.workflow import Asset
from grampus.tasks.airflow.airflow_2 import database, rows
from grampus.tasks.airflow.asset_facts import asset_of, is_a
from grampus.tasks.airflow.engine.assets import Assets, event_fields

TABLES = frozenset({"dataset", "dataset_event", "dagrun_dataset_event"})


def published_by(task: Any, accessors: Any) -> Iterator[AssetEvent]:
    """`accessors` is `outlet_events`, which Airflow 2.9 doesn't have."""
    for outlet in task.outlets or ():
        if is_a(outlet, "Asset"):
            extra = None if accessors is None else accessors[outlet].extra
            yield AssetEvent(asset_of(outlet), extra or {})
        elif is_a(outlet, "AssetAlias"):
            accessor = accessors[outlet]
            # At first, an alias had only one event.
            single = filter(None, [getattr(accessor, "dataset_alias_event", None)])
            for each in getattr(accessor, "dataset_alias_events", single):
                uri, extra = each["dest_dataset_uri"], each.get("extra", accessor.extra)
                yield AssetEvent(Asset(uri, uri), extra, (outlet.name,))


def load(connection: Any, statement: database.Statement, assets: Assets) -> None:
    """Loads what a statement can see. Its runs must have been loaded."""
    if "dagrun_dataset_event" in statement.tables:
        for run in list(connection.execute(database.table("dag_run").select())):
            if "dag_run" in statement.tables or run.id in statement.values:
                _put_events(
                    connection,
                    events := assets.consumed(run.dag_id, run.run_id, run.run_type),
                    assets,
                )
                links = [{"dag_run_id": run.id, "event_id": each.id} for each in events]
                rows.put(connection, "dagrun_dataset_event", links, replaces=False)
        return
    _put_assets(connection, assets.known, assets)
    if "dataset_event" in statement.tables:
        _put_events(connection, assets.history(_only_uri(statement)), assets)


def _only_uri(statement: database.Statement) -> str | None:
    """Recognizes the queries of `inlet_events`. Any other one gets the events of all datasets."""
    before, found, after = statement.sql.partition("WHERE dataset.uri = ?")
    is_plain = found and "?" not in before and " OR " not in after and "SELECT" not in after
    return statement.values[0] if is_plain else None


def _put_assets(connection: Any, found: Iterable[Asset], assets: Assets) -> None:
    values = [
        {"id": number_of(assets.prefix, x.uri), "uri": x.uri, "extra": x.extra} for x in found
    ]
    rows.put(connection, "dataset", values, replaces=False)


def _put_events(connection: Any, events: list[AssetEvent], assets: Assets) -> None:
    _put_assets(connection, (each.asset for each in reversed(events)), assets)
    values = [
        event_fields(each) | {"id": each.id, "dataset_id": number_of(assets.prefix, each.asset.uri)}
        for each in events
    ]
    rows.put(connection, "dataset_event", values, replaces=False)
    aliases = [(name, number_of("", name), each.id) for each in events for name in each.aliases]
    names = [{"id": id, "name": name} for name, id, _ in aliases]
    rows.put(connection, "dataset_alias", names, replaces=False)
    links = [{"alias_id": id, "event_id": event} for _, id, event in aliases]
    rows.put(connection, "dataset_alias_dataset_event", links, replaces=False)
