"""Reads assets and their events, and says why a consumer waits."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from grampus.domain.access.visible import Visible
from grampus.domain.airflow.assets import (
    AssetEvent,
    assets_in,
    condition_of,
    key_of,
    keys_of,
    prefix_of,
)
from grampus.domain.airflow.requests import ReadAssetEvents, ReadConsumed
from grampus.domain.schedules.words import describe_assets
from grampus.domain.workflow import Asset, Workflow
from grampus.errors import TooLarge
from grampus.ledger.assets.rows import WAITING, decode_event, is_paused, read_delivered, read_unmet
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import TickView

_MAX_HISTORY_BYTES = 32 * 1024 * 1024


class KnownAsset(NamedTuple):
    prefix: str
    asset: Asset
    #: The workflows that name it, each with its role.
    uses: list[tuple[str, str]]


def list_assets(
    queries: RunQueries, visible: Visible, prefix: str | None = None
) -> list[KnownAsset]:
    """Returns the assets that visible DAGs define. A producer's definition comes first."""
    defined: dict[tuple[str, str], Asset] = {}
    uses: dict[tuple[str, str], list[tuple[str, str]]] = {}
    for space, key, workflow, role, data in queries.database.query(
        "SELECT prefix, key, workflow, role, asset FROM asset_use WHERE ?1 IS NULL OR prefix = ?1"
        " ORDER BY prefix, key, role != 'outlet', workflow",
        (prefix,),
    ):
        uses.setdefault((space, key), []).append((workflow, role))
        asset = msgspec.json.decode(data, type=Asset)
        if asset.uri and asset.name and visible.has(workflow):
            defined.setdefault((space, key), asset)
    return [
        KnownAsset(space, asset, [x for key in keys_of(asset) for x in uses.get((space, key), ())])
        for (space, _), asset in defined.items()
    ]


class AssetUser(NamedTuple):
    role: str
    dag: str
    #: "" for a schedule.
    task: str
    #: When the DAG's newest version was deployed.
    deployed: int


def list_users(
    queries: RunQueries, assets: list[KnownAsset], visible: Visible
) -> list[list[AssetUser]]:
    """Returns the visible schedules and tasks that name each asset."""
    by_key: dict[tuple[str, str], list[AssetUser]] = {}
    for name in sorted({name for each in assets for name, _ in each.uses if visible.has(name)}):
        if view := queries.workflow(name):
            for asset, user in _named_assets(view.definition, view.applied_at):
                by_key.setdefault((prefix_of(view.definition), key_of(asset)), []).append(user)
    return [
        sorted({user for key in keys_of(each.asset) for user in by_key.get((each.prefix, key), ())})
        for each in assets
    ]


def _named_assets(workflow: Workflow, deployed: int) -> Iterator[tuple[Asset, AssetUser]]:
    steps = [task.airflow for task in workflow.tasks if task.airflow]
    dag = steps[0].dag if steps else workflow.name
    for asset in assets_in(condition_of(workflow)):
        yield asset, AssetUser("schedule", dag, "", deployed)
    for step in steps:
        for role, assets in (("inlet", step.inlets), ("outlet", step.outlets or ())):
            for asset in assets:
                yield asset, AssetUser(role, dag, step.task, deployed)


def read_consumed(queries: RunQueries, asked: ReadConsumed) -> list[AssetEvent]:
    if not asked.run_id:
        return []
    return read_delivered(queries.database, asked.workflow, asked.run_id)


def read_history(queries: RunQueries, asked: ReadAssetEvents, visible: Visible) -> list[AssetEvent]:
    """Raises TooLarge."""
    db, uri = queries.database, "?2 IS NULL" if asked.uri is None else "uri = ?2"
    sql = (
        f"SELECT data FROM asset_event WHERE prefix = ?1 AND {uri}"
        f" AND (source = '' OR {visible.sql('source')})"
        " AND (?3 IS NULL OR at >= ?3) AND (?4 IS NULL OR at <= ?4)"
        f" ORDER BY id {'ASC' if asked.is_ascending else 'DESC'} LIMIT ?5"
    )
    values = asked.prefix, asked.uri, asked.after, asked.before, asked.limit or -1
    if db.value(f"SELECT total(length(data)) FROM ({sql})", values) > _MAX_HISTORY_BYTES:
        text = f"these asset events are larger than {_MAX_HISTORY_BYTES >> 20} MiB"
        raise TooLarge(f"{text}: ask for fewer, or read only those that triggered the run")
    return [decode_event(data) for (data,) in db.query(sql, values)]


def explain_wait(queries: RunQueries, name: str, visible: Visible) -> str:
    """Says what the next run of a consumer waits for."""
    db, view = queries.database, queries.workflow(name)
    if view is None or (condition := condition_of(view.definition)) is None:
        return ""
    parts = ["it's paused"] if is_paused(db, name) else []
    if left := read_unmet(db, name, condition):
        parts.append(f"it waits for {describe_assets(left)}")
    elif not parts:
        parts.append(
            f"it waits for a run to end (max_active_runs={view.definition.max_active_runs})"
        )
    produced = {
        key
        for each in list_assets(queries, visible, prefix_of(view.definition))
        if any(role == "outlet" and visible.has(user) for user, role in each.uses)
        for key in keys_of(each.asset)
    }
    if orphans := [x.name or x.uri for x in assets_in(left) if key_of(x) not in produced]:
        parts.append(f"no deployed task lists {', '.join(orphans)} in its outlets")
    if held := db.value(f"SELECT count(DISTINCT event) FROM {WAITING} AND counts = 0", (name,)):
        parts.append(f"events during a pause start no run, but the next run gets them ({held:,})")
    sql = "SELECT loss FROM asset_use WHERE workflow = ? AND loss != ''"
    return "; ".join([*parts, *(loss for (loss,) in db.query(sql, (name,)))])


def with_asset_runs(
    queries: RunQueries, name: str, ticks: list[TickView], before: int | None, limit: int
) -> list[TickView]:
    """Adds the runs that events have started to a page of ticks."""
    db, found = queries.database, list(ticks)
    runs = db.query(
        "SELECT id, tick, created FROM run WHERE workflow = ?1 AND request GLOB 'assets:*'"
        " AND (?2 IS NULL OR tick < ?2) ORDER BY tick DESC LIMIT ?3",
        (name, before, limit),
    )
    for run, tick, at in list(runs):
        keys = db.query(
            "SELECT DISTINCT key FROM asset_delivery WHERE run = ? ORDER BY key", (run,)
        )
        why = "events of " + ", ".join(key.partition(" ")[2] for (key,) in keys)
        found.append(
            TickView(tick=tick, last=tick, count=1, outcome="run", run=run, reason=why, at=at)
        )
    return sorted(found, key=lambda each: -each.tick)[:limit]
