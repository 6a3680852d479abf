"""Routes for datasets: their versions, their files, and the parts in which they are stored."""

from __future__ import annotations

import base64
from collections import Counter
from contextlib import suppress
from itertools import islice
from typing import Annotated

from fastapi import Header, Path, Query, Request, Response

from grampus.api.backend import Backend
from grampus.api.datasets.indexes import (
    read_range,
    read_stored_index,
    read_uploaded_index,
    usable_sizes,
)
from grampus.api.datasets.room import require_dataset_room
from grampus.api.datasets.undone import describe_undone
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.notes.note_room import full_disk_refused
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import json_body
from grampus.api.requests.resumed_bodies import read_resumable
from grampus.api.responses import local_text
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.rights.uploads import TheUploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.datasets.senders import TheSender, TheViewpoint
from grampus.api.routes.runs.runs import RAW
from grampus.api.schemas.dataset_overview import DatasetGaps
from grampus.api.schemas.datasets import (
    AddDatasetVersionRequest,
    AddedDatasetVersion,
    DatasetAnswer,
    DatasetDetails,
    DatasetFile,
    DatasetFileList,
    DatasetList,
    DatasetParts,
    DatasetTask,
    DatasetVersionAnswer,
    FileCounts,
    MissingDatasetParts,
    StoredDatasetVersion,
)
from grampus.datasets.blobs import MISSING, Damaged
from grampus.datasets.compression import alias_of
from grampus.datasets.entries import show_path
from grampus.datasets.file_changes import compare_files
from grampus.datasets.index import MAX_PACK_BYTES, Index
from grampus.domain.access.roles import Role
from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.datasets.expiry import describe_early_expiry
from grampus.domain.datasets.formats import NEWEST_FORMAT
from grampus.domain.datasets.partition_names import MAX_NAME_BYTES, normal_selector, why_invalid
from grampus.domain.datasets.records import RECORDS_FILE, describe_no_records, is_records
from grampus.domain.datasets.versions import (
    MAX_FILES,
    MAX_RANGE_BYTES,
    Change,
    Content,
    pack_hashes,
    version_name,
)
from grampus.domain.run import INLINE_LIMIT
from grampus.domain.validation.workflow import NAME
from grampus.domain.workbench import is_interpreter
from grampus.errors import InvalidInput, NotFound, Problem, Refused
from grampus.ids import content_hash, is_name
from grampus.ledger.datasets import queries
from grampus.ledger.datasets.commands import (
    DeleteDataset,
    DeletePartitions,
    PutDataset,
    PutPartitions,
    RecordDatasetRead,
    RestoreDataset,
    RestorePartitions,
    Reversal,
)
from grampus.ledger.datasets.early_expiry import has_expired_early
from grampus.ledger.datasets.queries import DatasetView, StoredVersion, VersionView
from grampus.ledger.links.queries import find_repair_starts
from grampus.ledger.runs.queries.queries import RunQueries

router = new_router("/api/v1/datasets", wait_until_current, tags=["datasets"])

Name = Annotated[str, Path(description="Name of the dataset.", max_length=200, examples=["shop"])]
Version = Annotated[str, Path(description="A number, or `latest`.", pattern=r"^(\d{1,15}|latest)$")]
Number = Annotated[int, Path(description="Number of the version.", ge=0, lt=2**53)]
Hash = Annotated[str, Path(description="SHA-256 of the part.", pattern="^[0-9a-f]{64}$")]
RequestKey = Annotated[
    str,
    Header(
        alias="Idempotency-Key",
        max_length=100,
        description="If you repeat a request with the same key, it adds no second version.",
    ),
]
Selector = Annotated[
    str | None,
    Query(
        max_length=3 * MAX_NAME_BYTES,
        description="Only this partition or folder, or those that match: `day=2027-01-*`.",
    ),
]
#: A partitioned version has no root. This one has format 3, so earlier clients ask for an upgrade.
_PARTITIONED_ROOT = b"\x91\x03"
BYTES = {RAW: {"schema": {"type": "string", "format": "binary"}}}
CHANGES = responses(*WRITES, "not-found", "conflict")


def read_selector(text: str | None) -> tuple[str, ...]:
    if text is None:
        return ()
    if why := why_invalid(selector := normal_selector(text)):
        raise InvalidInput([Problem(why, field="partitions", found=repr(text[:100]))])
    return (selector,)


def _version(view: VersionView) -> DatasetVersionAnswer:
    tick, before, is_undone, tz = view.origin
    return DatasetVersionAnswer.of(
        view,
        tick=None if tick is None else local_text(tick, tz),
        before=before,
        is_undone=is_undone,
        readers=[DatasetTask.of(each) for each in view.readers],
    )


def _dataset(view: DatasetView, gaps: dict[str, DatasetGaps]) -> DatasetAnswer:
    return DatasetAnswer.of(
        view,
        latest=_version(view.latest),
        count=view.versions,
        writer=view.writer and DatasetTask.of(view.writer),
        gaps=None if view.latest.trial else gaps.get(view.name),
    )


async def _read_gaps(backend: Backend, rights: Rights, name: str = "") -> dict[str, DatasetGaps]:
    from grampus.ledger.dataset_overview.gaps import read_gaps

    found = await backend.reads.query(read_gaps, rights.visible, name)
    return {
        table: DatasetGaps.model_validate(x, from_attributes=True) for table, x in found.items()
    }


def _no_dataset(name: str) -> NotFound:
    if is_records(name):
        return NotFound(describe_no_records(name))
    return NotFound(f"there is no dataset {name}. To list them, run: grampus dataset list")


async def find_version(
    backend: Backend, rights: Rights, name: str, version: str, viewpoint: str
) -> StoredVersion:
    """Raises NotFound."""
    query, number = backend.reads.query, None if version == "latest" else int(version)
    if found := await query(queries.read_version, name, number, rights.visible, viewpoint):
        return found
    if number is None or not await query(
        queries.read_version, name, None, rights.visible, viewpoint
    ):
        raise _no_dataset(name)
    raise NotFound(
        f"there is no version {version_name(name, number)}. To list those that are kept, run:"
        f" grampus dataset show {name}"
    )


def require_writable(name: str) -> None:
    if not is_name(name):
        text = "not a valid name of a dataset"
        if is_records(name):
            text = "only its service writes records"
        raise InvalidInput([Problem(text, field="name", found=repr(name), allowed=NAME)])


async def propose_version(
    backend: Backend,
    command: PutDataset | RestoreDataset | PutPartitions | DeletePartitions | RestorePartitions,
    visible: Visible | None = None,
) -> AddedDatasetVersion:
    """With `visible`, the answer says how to repair the outdated readers."""
    answer = unwrap_answer(await backend.propose(command))
    assert isinstance(answer, tuple | list)
    trial = await backend.reads.query(queries.read_trial, command.sender)
    added = AddedDatasetVersion(
        name=command.name, version=answer[0], created=answer[1], trial=trial
    )
    if visible is None or trial:
        return added
    to_repair = await backend.reads.query(find_repair_starts, command.name, visible)
    return added.model_copy(update={"to_repair": to_repair})


@router.get("", operation_id="listDatasets", summary="List datasets by name")
@may_be_heavy
async def list_datasets(backend: TheBackend, rights: TheRights, run: TheViewpoint) -> DatasetList:
    found = await backend.reads.query(queries.list_datasets, rights.visible, run)
    gaps = await _read_gaps(backend, rights)
    return DatasetList(items=[_dataset(view, gaps) for view in found])


@router.get(
    "/{name}",
    operation_id="getDataset",
    summary="Show a dataset's versions, and who wrote and read each",
    responses=responses("not-found"),
)
@may_be_heavy
async def get_dataset(
    backend: TheBackend, rights: TheRights, name: Name, run: TheViewpoint
) -> DatasetDetails:
    found = await backend.reads.query(queries.read_versions, name, rights.visible, run)
    if found is None:
        raise _no_dataset(name)
    dataset = _dataset(found[0], await _read_gaps(backend, rights, name))
    return DatasetDetails(**dict(dataset), versions=list(map(_version, found[1])))


@router.delete(
    "/{name}",
    operation_id="deleteDataset",
    summary="Delete a dataset with all its versions",
    description="Refused while a run uses it.",
    responses=CHANGES,
)
async def delete_dataset(
    backend: TheBackend, name: Name, sender: TheSender, author: TheAuthor
) -> None:
    unwrap_answer(await backend.propose(DeleteDataset(backend.clock.now(), name, sender)))


@router.get(
    "/{name}/versions/{version}",
    operation_id="getDatasetVersion",
    summary="Show a version, with the root of its index",
    responses=responses("not-found"),
)
async def get_version(
    backend: TheBackend, rights: TheRights, name: Name, version: Version, run: TheViewpoint
) -> StoredDatasetVersion:
    view, content = (
        (found := await find_version(backend, rights, name, version, run)).view,
        found.content,
    )
    if view.depth is not None:
        content = Content(content_hash(_PARTITIONED_ROOT), _PARTITIONED_ROOT, 0, 0)
    root = None if content.data is None else base64.b64encode(content.data).decode()
    return StoredDatasetVersion(**dict(_version(view)), hash=content.hash, root=root)


@router.get(
    "/{name}/versions/{version}/files",
    operation_id="listDatasetFiles",
    summary="List the files of a version",
    responses=responses("not-found", "conflict"),
)
@may_be_heavy
async def list_files(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    version: Version,
    run: TheViewpoint,
    limit: Annotated[int, Query(ge=1, le=MAX_FILES, description="How many to list.")] = 1_000,
    partitions: Selector = None,
    cursor: Annotated[str, Query(max_length=MAX_NAME_BYTES, description="From `next`.")] = "",
) -> DatasetFileList:
    from grampus.api.datasets.partitions import read_page

    stored = await find_version(backend, rights, name, version, run)
    if is_records(name):
        file = DatasetFile(path=RECORDS_FILE, kind="file", size=stored.content.size, target="")
        return DatasetFileList(items=[file])
    index, next = await read_page(backend, stored, read_selector(partitions), cursor, limit)
    if next and not partitions:  # Earlier clients would take the first page for all.
        raise Refused(
            f"dataset {name} has too many partitions for one response. Upgrade your client, or pass"
            " partitions=* and follow `next`"
        )
    files = (
        DatasetFile(
            path=each.name, kind=each.kind, size=each.full_size, target=show_path(each.target)
        )
        for each in index.entries.values()
        if each.kind != "folder" and not each.is_replaced_list
    )
    return DatasetFileList(items=list(islice(files, limit)), next=next)


@router.post(
    "/{name}/versions/{version}/reads",
    operation_id="recordDatasetRead",
    summary="Record that a task reads a version",
    description="The version becomes part of the run's lineage, and is kept until the run ends."
    " For callers other than tasks, this does nothing.",
    responses=responses(*WRITES, "not-found"),
)
async def record_read(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    version: Version,
    sender: TheSender,
    run: TheViewpoint,
) -> None:
    found = await find_version(backend, rights, name, version, run)
    workflow = (await backend.reads.query(RunQueries.workflows_of, [sender])).get(sender)
    if workflow is None or is_interpreter(workflow):
        return  # A kernel would keep the version, and prevent `delete`, for as long as it lives.
    if sender == rights.caller.run or rights.caller.may(Role.OPERATOR, workflow):
        command = RecordDatasetRead(
            backend.clock.now(), sender, name, found.line, found.view.version
        )
        unwrap_answer(await backend.propose(command))


@router.post(
    "/{name}/versions",
    operation_id="addDatasetVersion",
    summary="Add a version whose parts you have uploaded",
    description="Refused while a task writes the dataset. A trial's task adds a private version.",
    responses=CHANGES,
)
@may_be_heavy
async def add_version(
    uploads: TheUploads,
    name: Name,
    sender: TheSender,
    author: TheAuthor,
    asked: Annotated[AddDatasetVersionRequest, json_body()],
    key: RequestKey = "",
) -> AddedDatasetVersion:
    backend = uploads.backend
    require_writable(name)
    content = Content(asked.hash, _decode_root(asked.root), asked.size, asked.files)
    # This can be slow, and the check below only protects released parts for a minute.
    before = await _read_latest_index(backend, name, sender)
    index = await read_uploaded_index(uploads, name, sender, content)
    change = Change(name, content, pack_hashes(index.blobs), min(asked.added, content.size))
    files = None if before is None else _count_changes(before, index)
    was_short = await backend.reads.query(has_expired_early, name)
    added = await propose_version(
        backend, PutDataset(backend.clock.now(), name, change, author, key, sender)
    )
    warning = describe_early_expiry(name) if was_short else ""
    return added.model_copy(update={"files": files, "warning": warning})


def _count_changes(before: Index, new: Index) -> FileCounts:
    return FileCounts(**Counter[str](each.change for each in compare_files(before, new)))


async def _read_latest_index(backend: Backend, name: str, sender: str) -> Index | None:
    """Returns None for a dataset's first version, and if the latest one is damaged."""
    latest = await backend.reads.query(queries.read_version, name, None, ALL_NAMES, sender)
    if latest and latest.view.depth is None:
        with suppress(Refused):
            return await read_stored_index(backend, latest)
    return None


def _decode_root(text: str | None) -> bytes | None:
    try:
        root = None if text is None else base64.b64decode(text, validate=True)
        if root is None or len(root) <= INLINE_LIMIT:
            return root
    except ValueError:
        pass
    allowed = f"up to {INLINE_LIMIT} bytes in Base64"
    raise InvalidInput([Problem("cannot be used", field="root", allowed=allowed)])


@router.post(
    "/{name}/versions/{version}/restore",
    operation_id="restoreDatasetVersion",
    summary="Add a version with the content of an earlier one",
    description="Refused while a task writes the dataset. A trial's task adds a private version.",
    responses=CHANGES,
)
async def restore_version(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    version: Number,
    sender: TheSender,
    author: TheAuthor,
    key: RequestKey = "",
    partitions: Selector = None,
) -> AddedDatasetVersion:
    if selectors := read_selector(partitions):
        some = RestorePartitions(backend.clock.now(), name, version, selectors, author, key, sender)
        return await propose_version(backend, some, rights.visible)
    command = RestoreDataset(backend.clock.now(), name, version, author, key, sender)
    if (added := await propose_version(backend, command, rights.visible)).trial:
        return added
    # If the content was the same, nothing has gone back.
    reversal = Reversal(name, added.version - 1 if added.created else version, version)
    return added.model_copy(update=dict(await describe_undone(backend, [reversal], rights.visible)))


@router.post(
    "/{name}/missing-parts",
    operation_id="findMissingDatasetParts",
    summary="Find out which parts you have to upload",
    responses=responses("version-mismatch"),
)
async def find_missing(
    uploads: TheUploads, name: Name, sender: TheSender, asked: Annotated[DatasetParts, json_body()]
) -> MissingDatasetParts:
    require_writable(name)
    stored = await usable_sizes(uploads, name, sender, asked.hashes)
    missing = [hash for hash in asked.hashes if hash not in stored]
    return MissingDatasetParts(missing=missing, format=NEWEST_FORMAT)


@router.put(
    "/{name}/parts/{hash}",
    operation_id="putDatasetPart",
    summary="Store a part of a version",
    description=f"The body is the part, at most {MAX_PACK_BYTES} bytes. A part that no version"
    " needs is deleted after a day.",
    responses=responses("malformed", "request-timeout", "too-large", "conflict"),
    openapi_extra={"requestBody": {"required": True, "content": BYTES}},
)
async def put_part(
    uploads: TheUploads,
    name: Name,
    hash: Hash,
    request: Request,
    for_bucket: Annotated[
        bool, Query(description="If there is a bucket, use it even for a small part.")
    ] = False,
) -> None:
    length = request.headers.get("content-length", "")
    size = min(int(length), MAX_PACK_BYTES) if length.isdecimal() else MAX_PACK_BYTES
    await require_dataset_room(uploads.backend, size)
    with full_disk_refused():
        body = read_resumable(request, MAX_PACK_BYTES, "a part")
        await uploads.backend.blobs.put(hash, body, for_bucket=for_bucket)
    await uploads.record(hash)


@router.get(
    "/{name}/parts/{hash}",
    operation_id="getDatasetPart",
    summary="Read bytes of a part that some version of the dataset needs",
    response_class=Response,
    responses={200: {"content": BYTES}, **responses("not-found")},
)
async def get_part(
    request: Request,
    backend: TheBackend,
    name: Name,
    hash: Hash,
    run: TheViewpoint,
    offset: Annotated[int, Query(ge=0, le=MAX_PACK_BYTES, description="The first byte.")] = 0,
    length: Annotated[
        int, Query(ge=1, le=MAX_RANGE_BYTES, description="The most bytes to send.")
    ] = MAX_RANGE_BYTES,
) -> Response:
    missing = NotFound(f"dataset {name} has no part {hash}")
    own = await backend.reads.query(queries.find_own_blobs, name, [hash, alias_of(hash)], run)
    if not own:
        raise missing
    blob = hash if hash in own else alias_of(hash)
    if request.headers.get("cache-control") == "no-cache":  # The client has got wrong bytes.
        backend.blobs.distrust(blob)
    try:
        data = await read_range(backend, blob, offset, length, expands=blob != hash)
    except Damaged as error:
        if error.problem == MISSING:
            raise missing from None
        data = b""  # The client's own check then fails, and it asks for a repair.
    return Response(data, media_type=RAW)
