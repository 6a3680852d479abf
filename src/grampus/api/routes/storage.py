"""Routes for the bucket in which a cluster can keep large blobs and snapshots."""

from __future__ import annotations

from typing import Annotated

from fastapi import Query

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.bodies import json_body
from grampus.api.requests.recording import record
from grampus.api.schemas.storage import BucketSnapshotAnswer, StorageAnswer, StorageRequest
from grampus.ledger.bucket.commands import SetBucket, UnsetBucket

router = new_router("/api/v1", wait_until_current, tags=["cluster"])


@router.get("/cluster/storage", operation_id="getStorage", summary="Show where large data is kept")
async def get_storage(backend: TheBackend) -> StorageAnswer:
    return StorageAnswer.of(await backend.storage.show())


@router.put(
    "/cluster/storage",
    operation_id="setStorage",
    summary="Keep large data in a bucket",
    description="The server checks its access first. Existing data moves in the background.",
    responses=responses(*WRITES, "conflict"),
)
async def put_storage(
    backend: TheBackend, asked: Annotated[StorageRequest, json_body()]
) -> StorageAnswer:
    url = await backend.storage.prepare(asked.url)
    unwrap_answer(await backend.propose(SetBucket(backend.clock.now(), url)))
    await backend.barrier()
    return await get_storage(backend)


@router.delete(
    "/cluster/storage",
    operation_id="unsetStorage",
    summary="Move large data back to the servers",
    responses=responses(*WRITES),
)
async def delete_storage(
    backend: TheBackend,
    abandon: Annotated[
        bool, Query(description="Give up the data that only the bucket has.")
    ] = False,
) -> StorageAnswer:
    unwrap_answer(await backend.propose(UnsetBucket(backend.clock.now(), abandon)))
    await backend.barrier()
    return await get_storage(backend)


@router.post(
    "/cluster/storage/snapshots",
    operation_id="saveSnapshotToBucket",
    summary="Write a snapshot to the bucket",
    description="It refers to the objects in the bucket, and stays complete for 14 days.",
    responses=responses(*WRITES, "conflict"),
)
async def post_snapshot(backend: TheBackend) -> BucketSnapshotAnswer:
    await record(backend, "cluster")
    url, size, missing = await backend.storage.save_snapshot()
    backend.expiries.on_snapshot()
    return BucketSnapshotAnswer(url=url, size=size, missing=missing)
