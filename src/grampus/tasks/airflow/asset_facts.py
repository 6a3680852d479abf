"""Copies the assets of a parsed DAG. Their classes move between versions, so their names count."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import Any

from msgspec.structs import replace

from grampus.domain.airflow.dates import to_ms
from grampus.domain.airflow.facts import DagFacts, TaskFacts
from grampus.domain.workflow import Asset, AssetCondition

_BUILT_IN = ("airflow.timetables.", "airflow.sdk.")


def is_a(value: Any, *names: str) -> bool:
    """Takes the names that the classes have in Airflow 3."""
    classes = (each for each in type(value).__mro__ if each.__module__.startswith("airflow."))
    found = (x.__name__.removeprefix("Serialized").replace("Dataset", "Asset") for x in classes)
    return any(name in names for name in found)


def asset_of(value: Any) -> Asset:
    if is_a(value, "AssetRef"):
        return Asset(getattr(value, "uri", ""), getattr(value, "name", ""))
    extra = json.loads(json.dumps(value.extra or {}, default=str))
    return Asset(value.uri, getattr(value, "name", value.uri), getattr(value, "group", ""), extra)


def assets_among(values: Iterable[Any]) -> tuple[Asset, ...]:
    """Leaves out aliases, and the entities that only lineage uses."""
    return tuple(asset_of(each) for each in values if is_a(each, "Asset", "AssetRef"))


def is_on_assets(timetable: Any) -> bool:
    is_plain = type(timetable).__module__.startswith(_BUILT_IN) and not is_partitioned(timetable)
    return is_plain and is_a(timetable, "AssetTriggeredTimetable")


def is_partitioned(timetable: Any) -> bool:
    return "Partition" in type(timetable).__name__


def with_condition(facts: DagFacts, dag: Any, now: int) -> DagFacts:
    """Takes a DAG for whose timetable `is_on_assets` holds."""
    is_of_2 = not hasattr(dag.timetable, "asset_condition")
    if is_of_2:
        condition = getattr(dag.timetable, "dataset_condition", None) or dag.dataset_triggers
    else:
        condition = dag.timetable.asset_condition
    uses = list(dict.fromkeys(_refused_in(condition)))
    # Airflow 2 gives a run outside these dates no tasks.
    starts = [to_ms(each.start_date) for each in (dag, *dag.tasks) if each.start_date]
    if is_of_2 and (any(x.end_date for x in (dag, *dag.tasks)) or min(starts, default=0) > now):
        uses.append("a schedule on datasets with an end_date or a future start_date")
    if uses:
        return replace(facts, uses=(*facts.uses, *uses))
    return replace(facts, assets=_condition_of(condition))


def _parts_of(value: Any) -> list[Any]:
    if is_a(value, "MultiAssetDefinition"):
        return list(value.iter_outlets())
    return list(getattr(value, "objects", ()))


def _refused_in(value: Any) -> Iterator[str]:
    if is_a(value, "AssetAlias", "_AssetAliasCondition"):
        yield "a schedule on an asset alias"
    elif getattr(value, "watchers", None):
        yield "an asset watcher"
    elif not is_a(value, "Asset", "AssetRef", "AssetAll", "AssetAny", "MultiAssetDefinition"):
        yield f"a schedule on a {type(value).__name__}"
    else:
        for part in _parts_of(value):
            yield from _refused_in(part)


def _condition_of(value: Any) -> AssetCondition | None:
    """Returns None for `schedule=[]`, which never starts a run."""
    if is_a(value, "Asset", "AssetRef"):
        return AssetCondition(asset_of(value))
    parts = tuple(filter(None, map(_condition_of, _parts_of(value))))
    if len(parts) <= 1:
        return next(iter(parts), None)
    return AssetCondition(of=parts, is_any=is_a(value, "AssetAny"))


def with_assets(facts: TaskFacts, task: Any) -> TaskFacts:
    inlets, outlets = _listed(task.inlets), _listed(task.outlets)
    uses = [name for name in facts.uses if name not in ("inlets", "@asset")]
    if any(is_a(each, "AssetAlias") for each in inlets):
        uses.append("an asset alias as an inlet")
    if not all(is_a(each, "Asset", "AssetRef", "AssetAlias") for each in inlets):
        uses.append("inlets")
    return replace(
        facts,
        inlets=assets_among(inlets),
        outlets=assets_among(outlets),
        empty=facts.empty and not outlets,
        uses=tuple(uses),
    )


def _listed(value: Any) -> list[Any]:
    """Mapped tasks keep their arguments as they were given."""
    return list(value) if isinstance(value, list | tuple | set) else [value] if value else []
