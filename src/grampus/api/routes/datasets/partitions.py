"""Routes that list, put and drop the partitions of a dataset."""

from __future__ import annotations

from typing import Annotated

import msgspec
from fastapi import Header, Query, Request, Response

from grampus.api.datasets.room import require_dataset_room
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.notes.note_room import full_disk_refused
from grampus.api.problems import HttpProblem, responses, unwrap_answer
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import json_body, read_body
from grampus.api.rights.rights import TheRights
from grampus.api.rights.uploads import TheUploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.datasets.datasets import (
    BYTES,
    CHANGES,
    Name,
    RequestKey,
    Selector,
    Version,
    find_version,
    propose_version,
    read_selector,
    require_writable,
)
from grampus.api.routes.datasets.senders import TheSender, TheViewpoint
from grampus.api.routes.runs.runs import RAW
from grampus.api.schemas.datasets import (
    AddedDatasetVersion,
    DatasetPartition,
    DatasetPartitionList,
    PutPartitionsRequest,
    StagePartitionsRequest,
)
from grampus.domain.datasets.expiry import describe_early_expiry
from grampus.domain.datasets.partitions import (
    MAX_READ_AT_ONCE,
    MAX_SMALL_BYTES,
    MAX_SMALL_PARTS,
    SMALL_PART_BYTES,
)
from grampus.errors import Refused
from grampus.ids import content_hash
from grampus.ledger.datasets.commands import (
    DeletePartitions,
    PutPartitions,
    StagePartitions,
    in_pieces,
)
from grampus.ledger.datasets.early_expiry import has_expired_early
from grampus.ledger.datasets.queries import find_own_blobs

router = new_router("/api/v1/datasets", wait_until_current, tags=["datasets"])

UploadKey = Annotated[
    str,
    Header(
        alias="Idempotency-Key",
        max_length=100,
        description="The same random text in all requests of one upload. You can repeat each.",
    ),
]
_SMALL_PARTS = msgspec.msgpack.Decoder(
    Annotated[list[bytes], msgspec.Meta(max_length=MAX_SMALL_PARTS)]
)


def _stage_of(key: str) -> str:
    if not key:
        raise Refused("an upload of partitions needs the header Idempotency-Key")
    return f"put {key}"


@router.get(
    "/{name}/versions/{version}/partitions",
    operation_id="listDatasetPartitions",
    summary="List the partitions of a version",
    responses=responses("not-found", "conflict"),
)
@may_be_heavy
async def get_partitions(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    version: Version,
    run: TheViewpoint,
    partitions: Selector = None,
) -> DatasetPartitionList:
    from grampus.api.datasets.partitions import list_partitions

    stored = await find_version(backend, rights, name, version, run)
    if stored.view.depth is None:
        raise Refused(
            f"{name}@{stored.view.version} isn't partitioned. To make partitions of its folders:"
            f" grampus dataset convert {name}"
        )
    rows = await list_partitions(backend, stored, read_selector(partitions))
    items = [
        DatasetPartition.of(x.partition, name=x.name, version=x.version, at=x.at) for x in rows
    ]
    return DatasetPartitionList(items=items)


@router.get(
    "/{name}/parts",
    operation_id="getDatasetParts",
    summary="Read several small parts that some version of the dataset needs",
    description="Returns a MessagePack map from hashes to bytes. It leaves out parts over"
    f" {SMALL_PART_BYTES} bytes, and any that this server lacks. Read those one by one.",
    response_class=Response,
    responses={200: {"content": BYTES}, **responses("not-found")},
)
async def get_parts(
    backend: TheBackend,
    name: Name,
    run: TheViewpoint,
    hashes: Annotated[
        str,
        Query(
            max_length=65 * MAX_READ_AT_ONCE, description=f"Up to {MAX_READ_AT_ONCE}, with commas."
        ),
    ] = "",
) -> Response:
    own = await backend.reads.query(find_own_blobs, name, hashes.split(",")[:MAX_READ_AT_ONCE], run)
    found = await backend.blobs.read_local(dict.fromkeys(own, SMALL_PART_BYTES))
    return Response(msgspec.msgpack.encode(found), media_type=RAW)


@router.post(
    "/{name}/parts",
    operation_id="putDatasetParts",
    summary="Store several small parts of a version",
    description=f"The body is a MessagePack array with the bytes of at most {MAX_SMALL_PARTS}"
    f" parts, which have at most {MAX_SMALL_BYTES} bytes together.",
    responses=responses("malformed", "request-timeout", "too-large", "conflict"),
    openapi_extra={"requestBody": {"required": True, "content": BYTES}},
)
async def put_parts(
    uploads: TheUploads,
    name: Name,
    request: Request,
    for_bucket: Annotated[bool, Query(description="If there is a bucket, use it.")] = False,
) -> None:
    # MessagePack adds up to five bytes to the array and to each part.
    limit = MAX_SMALL_BYTES + 5 * (MAX_SMALL_PARTS + 1)
    body = b"".join([piece async for piece in read_body(request, limit)])
    try:
        parts = {content_hash(data): data for data in _SMALL_PARTS.decode(body)}
    except msgspec.DecodeError as error:
        raise HttpProblem("malformed", f"the body is not a list of parts: {error}") from None
    await require_dataset_room(uploads.backend, len(body))
    with full_disk_refused():
        await uploads.backend.blobs.put_many(parts, for_bucket=for_bucket)
        await uploads.record(*parts)


@router.post(
    "/{name}/staged-partitions",
    operation_id="stageDatasetPartitions",
    summary="Name some of the partitions that you have uploaded, or want to delete",
    description="Nothing changes until you add the version, which you have to do within an hour.",
    responses=CHANGES,
)
@may_be_heavy
async def stage_partitions(
    uploads: TheUploads,
    name: Name,
    sender: TheSender,
    asked: Annotated[StagePartitionsRequest, json_body()],
    key: UploadKey = "",
) -> None:
    from grampus.api.datasets.partitions import check_uploaded

    backend, stage = uploads.backend, _stage_of(key)
    require_writable(name)
    for piece in in_pieces(await check_uploaded(uploads, name, sender, asked)):
        command = StagePartitions(backend.clock.now(), name, stage, piece)
        unwrap_answer(await backend.propose(command))


@router.post(
    "/{name}/partitions",
    operation_id="putDatasetPartitions",
    summary="Add a version with the partitions that you have staged",
    description="Other partitions stay as they are. A trial's task adds a private version.",
    responses=CHANGES,
)
async def put_partitions(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    sender: TheSender,
    author: TheAuthor,
    asked: Annotated[PutPartitionsRequest, json_body()],
    key: UploadKey = "",
) -> AddedDatasetVersion:
    require_writable(name)
    was_short = await backend.reads.query(has_expired_early, name)
    command = PutPartitions(
        backend.clock.now(),
        name,
        _stage_of(key),
        by=author,
        request=key,
        sender=sender,
        **dict(asked),
    )
    added = await propose_version(backend, command, rights.visible)
    return added.model_copy(update={"warning": describe_early_expiry(name) if was_short else ""})


@router.post(
    "/{name}/drop-partitions",
    operation_id="dropDatasetPartitions",
    summary="Add a version without some partitions",
    description="This outdates nothing. A trial's task adds a private version.",
    responses=CHANGES,
)
async def drop_partitions(
    backend: TheBackend,
    name: Name,
    sender: TheSender,
    author: TheAuthor,
    partitions: Selector = None,
    key: RequestKey = "",
) -> AddedDatasetVersion:
    selectors = read_selector(partitions or "")
    command = DeletePartitions(backend.clock.now(), name, selectors, author, key, sender)
    return await propose_version(backend, command)
