"""Routes that look into a dataset: who uses it, what has changed, and what its files contain."""

from __future__ import annotations

from collections import Counter
from functools import partial
from typing import IO, Annotated

import msgspec
from fastapi import Query, Response

from grampus.api.datasets.files import read_file, require_files
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.datasets.datasets import BYTES, Name, Version, find_version
from grampus.api.routes.datasets.senders import TheViewpoint
from grampus.api.routes.runs.runs import RAW
from grampus.api.schemas.dataset_contents import (
    DatasetChange,
    DatasetChangeList,
    DatasetWorkflow,
    DatasetWorkflowList,
)
from grampus.api.schemas.runs.tasks import PreviewAnswer
from grampus.datasets.file_changes import compare_files
from grampus.domain.datasets.versions import MAX_BYTES, MAX_FILES, MAX_RANGE_BYTES
from grampus.errors import Refused
from grampus.ledger.datasets.users import find_users

router = new_router("/api/v1/datasets", wait_until_current, tags=["datasets"])

FilePath = Annotated[str, Query(max_length=4096, description="As in the list of files.")]


@router.get(
    "/{name}/workflows",
    operation_id="listDatasetWorkflows",
    summary="List the published tasks that write or read a dataset",
)
@may_be_heavy
async def list_workflows(backend: TheBackend, rights: TheRights, name: Name) -> DatasetWorkflowList:
    users = await backend.reads.query(find_users, name, rights.visible)
    return DatasetWorkflowList(items=[DatasetWorkflow(**each._asdict()) for each in users])


@router.get(
    "/{name}/versions/{version}/changes",
    operation_id="listDatasetChanges",
    summary="Compare the files of two versions",
    responses=responses("not-found", "conflict"),
)
@may_be_heavy
async def list_changes(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    version: Version,
    run: TheViewpoint,
    since: Annotated[int, Query(ge=1, lt=2**53, description="The other version.")],
    limit: Annotated[int, Query(ge=1, le=2 * MAX_FILES, description="How many to list.")] = 1_000,
) -> DatasetChangeList:
    from grampus.api.datasets.partitions import read_differing

    require_files(name)
    both = [await find_version(backend, rights, name, each, run) for each in (str(since), version)]
    before, after = await read_differing(backend, both)
    changes = list(compare_files(before, after))
    counts = Counter(each.change for each in changes)
    return DatasetChangeList(
        added=counts["added"],
        changed=counts["changed"],
        removed=counts["removed"],
        items=[DatasetChange(**each._asdict()) for each in changes[:limit]],
    )


@router.get(
    "/{name}/versions/{version}/preview",
    operation_id="previewDatasetFile",
    summary="Show the beginning of a text, CSV or Parquet file",
    responses=responses("not-found", "conflict"),
)
@may_be_heavy
async def preview(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    version: Version,
    run: TheViewpoint,
    path: FilePath,
) -> PreviewAnswer:
    stored = await find_version(backend, rights, name, version, run)
    return await read_file(backend, stored, path, partial(_preview, path))


def _preview(path: str, file: IO[bytes]) -> PreviewAnswer:
    from grampus.api.datasets.previews import preview_file  # Only a work process needs it.

    return PreviewAnswer(**msgspec.structs.asdict(preview_file(path, file)))


@router.get(
    "/{name}/versions/{version}/content",
    operation_id="getDatasetFile",
    summary="Download a file of a version",
    description=f"For more than {MAX_RANGE_BYTES} bytes, use `offset` and `length`.",
    response_class=Response,
    responses={200: {"content": BYTES}, **responses("not-found", "conflict")},
)
@may_be_heavy
async def get_file(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    version: Version,
    run: TheViewpoint,
    path: FilePath,
    offset: Annotated[int, Query(ge=0, le=MAX_BYTES, description="The first byte.")] = 0,
    length: Annotated[
        int | None, Query(ge=1, le=MAX_RANGE_BYTES, description="The most bytes to send.")
    ] = None,
) -> Response:
    def read(file: IO[bytes]) -> bytes:
        file.seek(offset)
        data = file.read(length or MAX_RANGE_BYTES)
        if length is None and file.read(1):
            raise Refused(
                f"{path} is too large for one response. Ask for parts of up to {MAX_RANGE_BYTES}"
                f" bytes with `offset` and `length`, or run: grampus dataset get {name}@{version}"
            )
        return data

    stored = await find_version(backend, rights, name, version, run)
    return Response(await read_file(backend, stored, path, read), media_type=RAW)
