"""Translates between asset events and the messages of Airflow 3's task runner."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from airflow.sdk.api.datamodels import _generated as models
from airflow.sdk.execution_time import comms

from grampus.domain.airflow.assets import AssetEvent
from grampus.domain.airflow.dates import to_ms
from grampus.domain.workflow import Asset
from grampus.tasks.airflow.engine.assets import Assets, event_fields
from grampus.tasks.failure import TaskFailure


def published_by(success: Any, assets: Assets) -> Iterator[AssetEvent]:
    """Yields the events of a `SucceedTask`. Only outlets have any. Raises TaskFailure."""
    outlets, extras = success.task_outlets or (), {}
    aliases = {each.name for each in outlets if each.type == "AssetAlias"}
    for each in success.outlet_events or ():
        if each.get("partition_key") is not None:
            raise TaskFailure("Grampus doesn't support asset partitions: put the key into `extra`")
        key, alias = each["dest_asset_key"], each.get("source_alias_name")
        if alias is None:
            extras[key["uri"]] = each["extra"]
        elif alias in aliases:
            asset = Asset(key["uri"], key["name"], "asset", each.get("dest_asset_extra") or {})
            yield AssetEvent(asset, each["extra"], (alias,))
    for outlet in outlets:
        if outlet.type != "AssetAlias":
            asset = assets.resolve(_reference_in(outlet))
            asset = next((each for each in assets.known if each.uri == asset.uri), asset)
            yield AssetEvent(asset, extras.get(asset.uri) or {})


def answer_about_assets(request: Any, assets: Assets) -> Any:
    asset = assets.resolve(_reference_in(request))
    if type(request).__name__ != "GetAssetEventByAsset":
        return comms.AssetResult(**_asset_fields(asset), group=asset.group or "asset")
    after, before = (getattr(request, name, None) for name in ("after", "before"))
    events = assets.history(
        asset.uri,
        after=after and to_ms(after),
        before=before and to_ms(before),
        limit=getattr(request, "limit", None),
        is_ascending=getattr(request, "ascending", True),
    )
    return comms.AssetEventsResult(asset_events=list(map(_past_model, events)))


def consumed_model(event: AssetEvent) -> Any:
    aliases = [{"name": name} for name in event.aliases]
    return models.AssetEventDagRunReference(
        asset=_asset_fields(event.asset), source_aliases=aliases, **event_fields(event)
    )


def _past_model(event: AssetEvent) -> Any:
    asset = _asset_fields(event.asset) | {"group": event.asset.group or "asset"}
    return models.AssetEventResponse(
        id=event.id, asset=asset, created_dagruns=[], **event_fields(event)
    )


def _reference_in(message: Any) -> Asset:
    return Asset(getattr(message, "uri", "") or "", getattr(message, "name", "") or "")


def _asset_fields(asset: Asset) -> dict[str, Any]:
    return {"name": asset.name, "uri": asset.uri, "extra": asset.extra}
