"""Routes that lead from a service to its models and their runs, and back."""

from __future__ import annotations

from contextlib import suppress
from typing import Annotated

from fastapi import Path, Query

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.experiments.journal import read_blob
from grampus.api.lineage_recording import trace_new_versions
from grampus.api.notes.note_access import TheNotes
from grampus.api.problems import responses
from grampus.api.requests.time_parameters import read_time
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.services.models import Name, Which, read_which
from grampus.api.schemas.services.lineage import (
    DescendantAnswer,
    DescendantList,
    LineageAnswer,
    PromotionAnswer,
    ServedList,
    ServedPeriod,
    SourceInputAnswer,
    SourceRunAnswer,
    SourceTaskAnswer,
)
from grampus.domain.model import SOURCE_PATH, read_manifest
from grampus.errors import NotFound
from grampus.ledger.lineage.queries import Period, list_descendants, list_periods, read_lineage
from grampus.ledger.models.queries import read_version

router = new_router("/api/v1", wait_until_current, tags=["models"])

_MAX_SOURCE_BYTES = 1024


@router.get(
    "/models/{model}/versions/{version}/lineage",
    operation_id="getModelLineage",
    summary="Show where a version comes from, and where it was served",
    responses=responses("not-found"),
)
@may_be_heavy
async def get_lineage(
    backend: TheBackend, rights: TheRights, notes: TheNotes, name: Name, which: Which
) -> LineageAnswer:
    if (version := await backend.reads.query(read_version, name, read_which(which))) is None:
        raise NotFound(f"model {name} has no version {which}")
    await trace_new_versions(backend, name)
    found = await backend.reads.query(read_lineage, name, version.version, rights.visible)
    runs = [
        SourceRunAnswer.of(
            each,
            tasks=[SourceTaskAnswer.of(task) for task in each.tasks],
            inputs=[
                SourceInputAnswer.of(data)
                for data in each.inputs
                if data.kind != "folder" or notes.rights.may_read(data.name)
            ],
            is_deleted=each.run not in found.existing,
        )
        for each in found.runs
    ]
    return LineageAnswer(
        model=name,
        version=version.version,
        source=await _read_source(backend, version.manifest),
        runs=runs,
        hidden=found.hidden,
        promotions=[PromotionAnswer.of(each) for each in found.promotions],
        periods=[_period(each) for each in found.periods],
    )


async def _read_source(backend: Backend, manifest: str) -> str:
    with suppress(NotFound):
        for file in read_manifest(await read_blob(backend, manifest)).files:
            if file.path == SOURCE_PATH and file.parts and file.size <= _MAX_SOURCE_BYTES:
                content = await read_blob(backend, file.parts[0])
                return content[:_MAX_SOURCE_BYTES].decode(errors="replace").strip()
    return ""


def _period(period: Period) -> ServedPeriod:
    return ServedPeriod.of(period, canary=bool(period.canary))


@router.get(
    "/services/{name}/models",
    operation_id="listServedModels",
    summary="List the versions that a service has served",
    description="It also works for a deleted service.",
    responses=responses("not-found"),
)
async def list_served(
    backend: TheBackend,
    rights: TheRights,
    name: Annotated[str, Path(max_length=64, description="Name of the service.")],
    at: Annotated[
        str | None, Query(max_length=64, description="Only those at this RFC 3339 time.")
    ] = None,
) -> ServedList:
    moment = None if at is None else read_time("at", at)
    periods = await backend.reads.query(list_periods, name, moment, rights.visible)
    return ServedList(items=[_period(each) for each in periods])


@router.get(
    "/lineage",
    operation_id="listModelsOfRun",
    summary="List the versions of models that come from a run",
    description="It also works for a deleted run.",
    responses=responses(),
)
@may_be_heavy
async def list_of_run(
    backend: TheBackend,
    rights: TheRights,
    run: Annotated[str, Query(max_length=64, description="The whole ID of the run.")],
) -> DescendantList:
    found = await backend.reads.query(list_descendants, run, rights.visible)
    return DescendantList(items=[DescendantAnswer.of(each) for each in found])
