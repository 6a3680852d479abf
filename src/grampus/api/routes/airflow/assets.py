"""The routes of Airflow's REST API that list assets and post their events."""

from __future__ import annotations

from typing import Annotated, Any

import msgspec
from fastapi import Request, Response
from fastapi.responses import JSONResponse

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router
from grampus.api.problems import HttpProblem, unwrap_answer
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.airflow.rest import page_of, route_options
from grampus.api.schemas.airflow_rest import AssetEventRequest, DatasetEventRequest
from grampus.domain.airflow.assets import MAX_EXTRA_BYTES, AssetEvent, number_of
from grampus.domain.airflow.dates import to_datetime
from grampus.errors import InvalidInput, NotFound, Problem
from grampus.ledger.assets.commands import PostAssetEvent
from grampus.ledger.assets.queries import AssetUser, KnownAsset, list_assets, list_users

router = new_router("")


@router.get(
    "/api/v2/assets",
    **route_options(
        "listAssets", "List assets, as in Airflow", "limit", "offset", "name_pattern", "uri_pattern"
    ),
)
@may_be_heavy
async def get_assets(request: Request, backend: TheBackend, rights: TheRights) -> Response:
    found = await _known(backend, rights)
    for field in ("name", "uri"):
        text = request.query_params.get(f"{field}_pattern", "").strip("%").lower()
        if "%" in text or "|" in text:
            raise InvalidInput([Problem("must be plain text", field=f"query.{field}_pattern")])
        found = [each for each in found if text in getattr(each.asset, field).lower()]
    shown = list(page_of(request, found))
    users = await backend.reads.query(list_users, shown, rights.visible)
    page = list(map(_describe, shown, users))
    return JSONResponse({"assets": page, "total_entries": len(found)})


@router.post(
    "/api/v2/assets/events",
    **route_options("postAssetEvent", "Post an event of an asset, as in Airflow 3"),
)
@may_be_heavy
async def post_asset_event(
    backend: TheBackend,
    rights: TheRights,
    asked: Annotated[AssetEventRequest, json_body(MAX_EXTRA_BYTES)],
) -> Response:
    if asked.partition_key is not None:
        raise InvalidInput([Problem("isn't supported: put it into extra", field="partition_key")])
    for each in await _known(backend, rights):
        if number_of(each.prefix, each.asset.uri) == asked.asset_id:
            asset = msgspec.structs.asdict(each.asset) | {"asset_id": asked.asset_id}
            return JSONResponse(asset | await _post(backend, rights, each, asked.extra))
    raise NotFound("no asset has this id. Ids differ from Airflow's: see GET /api/v2/assets")


@router.post(
    "/api/v1/datasets/events",
    **route_options("postDatasetEvent", "Post an event of an asset, as in Airflow 2"),
)
@may_be_heavy
async def post_dataset_event(
    backend: TheBackend,
    rights: TheRights,
    asked: Annotated[DatasetEventRequest, json_body(MAX_EXTRA_BYTES)],
) -> Response:
    uri = asked.dataset_uri
    found = [each for each in await _known(backend, rights) if each.asset.uri == uri]
    if not found:
        raise NotFound(f"no DAG has an asset with the URI {uri[:250]}: see GET /api/v2/assets")
    if len(found) > 1:
        text = "several projects have this asset: post its id to /api/v2/assets/events"
        raise HttpProblem("malformed", text)
    asset = {"dataset_id": number_of(found[0].prefix, uri), "dataset_uri": uri}
    return JSONResponse(asset | await _post(backend, rights, found[0], asked.extra))


def _describe(known: KnownAsset, users: list[AssetUser]) -> dict[str, Any]:
    def references(role: str) -> list[dict[str, str]]:
        return [
            {"dag_id": each.dag, **({"task_id": each.task} if each.task else {}), **_times([each])}
            for each in users
            if each.role == role
        ]

    return {
        **msgspec.structs.asdict(known.asset),
        **_times(users),
        "id": number_of(known.prefix, known.asset.uri),
        "prefix": known.prefix,
        "scheduled_dags": references("schedule"),
        "producing_tasks": references("outlet"),
        "consuming_tasks": references("inlet"),
        "aliases": [],
        "watchers": [],
    }


def _times(users: list[AssetUser]) -> dict[str, str]:
    """An asset only exists in the DAGs that name it, so it has the times of their deployments."""
    times = [each.deployed for each in users] or [0]
    return {
        "created_at": to_datetime(min(times)).isoformat(),
        "updated_at": to_datetime(max(times)).isoformat(),
    }


async def _known(backend: Backend, rights: Rights) -> list[KnownAsset]:
    await backend.barrier()
    return await backend.reads.query(list_assets, rights.visible)


async def _post(
    backend: Backend, rights: Rights, known: KnownAsset, extra: dict[str, Any] | None
) -> dict[str, Any]:
    """Takes the operator role on every DAG that the event reaches."""
    readers = [name for name, role in known.uses if role != "outlet"]
    for name in readers or [name for name, _ in known.uses]:
        rights.require(name if rights.visible.has(name) else "*", why="other DAGs use this asset")
    at, extra = backend.clock.now(), (extra or {}) | {"from_rest_api": True}
    event = msgspec.json.encode(AssetEvent(known.asset, extra))
    command = PostAssetEvent(at, known.prefix, known.asset.name[:200], event)
    return {
        "id": unwrap_answer(await backend.propose(command)),
        "extra": extra,
        "timestamp": to_datetime(at).isoformat(),
        "source_map_index": -1,
        "created_dagruns": [],
        **dict.fromkeys(("source_dag_id", "source_task_id", "source_run_id")),
    }
