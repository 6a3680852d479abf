"""Airflow's assets, which Airflow 2 calls datasets: their events, and the conditions of schedules.

The DAGs with one `prefix` share their assets, as they share their ids.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from typing import Annotated, Any

from msgspec import Meta, Struct

from grampus.domain.workflow import Asset, AssetCondition, Workflow

MAX_EXTRA_BYTES = 64 * 1024
#: The type of the runs that events start, in each major version of Airflow.
RUN_TYPES = {2: "dataset_triggered", 3: "asset_triggered"}
#: The times in ms that a datetime can hold.
_Time = Annotated[int, Meta(ge=-62_135_596_800_000, lt=253_402_300_800_000)]


class AssetEvent(Struct, frozen=True, omit_defaults=True):
    asset: Asset
    extra: dict[str, Any] = {}
    #: The aliases through which a task has published it.
    aliases: tuple[str, ...] = ()
    #: The id and the data interval of that task's run.
    run_id: str | None = None
    interval: tuple[_Time, _Time] | None = None
    #: The ledger sets the remaining fields.
    dag: str | None = None
    task: str | None = None
    map_index: int = -1
    id: int = 0
    at: int = 0


def key_of(asset: Asset) -> str:
    """Only a reference by name has no URI."""
    return f"uri {asset.uri}" if asset.uri else f"name {asset.name}"


def keys_of(asset: Asset) -> tuple[str, str]:
    """Returns the keys of all references to an asset."""
    return f"uri {asset.uri}", f"name {asset.name}"


def number_of(prefix: str, uri: str) -> int:
    """Returns the `id` of an asset in Airflow's tables and REST API."""
    return int.from_bytes(hashlib.sha256(f"{prefix} {uri}".encode()).digest()[:6])


def prefix_of(workflow: Workflow) -> str:
    step = workflow.tasks[0].airflow
    return str(step.settings.get("prefix", "")) if step else ""


def condition_of(workflow: Workflow) -> AssetCondition | None:
    return workflow.schedule.assets if workflow.schedule else None


def assets_in(condition: AssetCondition | None) -> Iterator[Asset]:
    if condition is not None:
        yield from [condition.asset] if condition.asset else ()
        for part in condition.of:
            yield from assets_in(part)


def unmet(condition: AssetCondition, has_event: Callable[[Asset], bool]) -> AssetCondition | None:
    """Returns what is left of a condition, or None if it holds."""
    if condition.asset is not None:
        return None if has_event(condition.asset) else condition
    left = tuple(filter(None, (unmet(part, has_event) for part in condition.of)))
    if len(left) < len(condition.of) and (condition.is_any or not left):
        return None
    return left[0] if len(left) == 1 else AssetCondition(of=left, is_any=condition.is_any)
