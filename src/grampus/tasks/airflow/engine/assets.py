"""What an attempt reads and publishes about assets, in any version of Airflow."""

from __future__ import annotations

import json
from collections.abc import Iterable
from functools import cached_property
from typing import Any

from grampus.domain.airflow.assets import MAX_EXTRA_BYTES, RUN_TYPES, AssetEvent, key_of, keys_of
from grampus.domain.airflow.dates import Dates, to_datetime, to_ms, type_in
from grampus.domain.airflow.facts import Settings, name_of
from grampus.domain.airflow.requests import FindAssets, ReadAssetEvents, ReadConsumed
from grampus.domain.workflow import Asset
from grampus.tasks.airflow.engine.attempt import Attempt
from grampus.tasks.failure import TaskFailure


class Assets:
    """All methods raise TaskFailure."""

    def __init__(self, attempt: Attempt, settings: Settings) -> None:
        self._attempt, self._cluster = attempt, attempt.cluster
        self.prefix = settings.prefix
        self.is_enabled = settings.assets and attempt.has_assets

    @cached_property
    def known(self) -> list[Asset]:
        """The task's own come first, because its version may not be the newest."""
        step = self._attempt.step
        own = [x for x in (*(step.outlets or ()), *step.inlets) if x.uri and x.name]
        return [*own, *self._cluster.read(FindAssets(self.prefix), list[Asset])]

    def resolve(self, reference: Asset) -> Asset:
        if reference.uri and reference.name:
            return reference
        for asset in self.known:
            if key_of(reference) in keys_of(asset):
                return asset
        raise TaskFailure(f"no deployed DAG defines the asset {reference.name or reference.uri}")

    def history(self, uri: str | None, **limits: Any) -> list[AssetEvent]:
        return self._cluster.read(ReadAssetEvents(self.prefix, uri, **limits), list[AssetEvent])

    def consumed(self, dag: str, run_id: str, run_type: str) -> list[AssetEvent]:
        """A rerun keeps its events even if the DAG is no longer scheduled on assets."""
        if not (self.is_enabled and type_in(run_id) in RUN_TYPES.values()):
            return []
        asked = ReadConsumed(name_of(self.prefix + dag), run_id)
        events = self._cluster.read(asked, list[AssetEvent])
        if events or run_type not in RUN_TYPES.values():
            return events
        raise TaskFailure(f"the asset events of {run_id} are gone: start a new run")

    def publish(self, events: Iterable[AssetEvent], dates: Dates) -> None:
        """They are sent when the attempt succeeds. As in Airflow, equal ones count once, even if
        they went through different aliases."""
        start, end = dates.data_interval_start, dates.data_interval_end
        interval = (to_ms(start), to_ms(end)) if start and end else None
        found: dict[tuple[str, str, bool], AssetEvent] = {}
        for event in events:
            key = event.asset.uri, (extra := _encode_extra(event)), bool(event.aliases)
            aliases = {*found.get(key, event).aliases, *event.aliases}
            found[key] = AssetEvent(
                event.asset, json.loads(extra), tuple(sorted(aliases)), dates.run_id, interval
            )
        self._cluster.asset_events = list(found.values())


def _encode_extra(event: AssetEvent) -> str:
    what = f"the extra of its event of {event.asset.name}"
    try:
        text = json.dumps(dict(event.extra), allow_nan=False)
    except (TypeError, ValueError) as error:
        raise TaskFailure(f"{what} isn't a JSON object: {error}") from None
    if len(text) > MAX_EXTRA_BYTES:
        raise TaskFailure(f"{what} is over {MAX_EXTRA_BYTES >> 10} KiB: push an XCom instead")
    return text


def event_fields(event: AssetEvent) -> dict[str, Any]:
    """Returns the fields that an event has in every version of Airflow."""
    return {
        "extra": event.extra,
        "timestamp": to_datetime(event.at),
        "source_dag_id": event.dag,
        "source_task_id": event.task,
        "source_run_id": event.run_id,
        "source_map_index": event.map_index,
    }
