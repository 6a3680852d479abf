"""Routes that keep a working copy, which is a folder on a disk, and the notes equal.

Rule: bytes travel as blobs, by their hash. A note changes only by an edit that names the revision
which it replaces.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Annotated, TypeVar

import msgspec
from fastapi import Path, Query, Request, Response

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, TheCaller, new_router
from grampus.api.notes import note_room
from grampus.api.notes.note_access import NoteAccess, TheNotes
from grampus.api.notes.note_bytes import (
    read_blob,
    stored_notebook_problem,
    stream_blob,
)
from grampus.api.notes.visible_changes import visible_changes
from grampus.api.offloading.offload import offload
from grampus.api.problems import WRITES, HttpProblem, responses, unwrap_answer
from grampus.api.requests.author import TakesAuthor
from grampus.api.requests.bodies import json_body, read_body
from grampus.api.rights.uploads import TheUploads, Uploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import RAW
from grampus.api.schemas.workbench.note_sync import (
    CopyReportRequest,
    FolderChangesAnswer,
    NoteEditRequest,
    NoteEditResults,
    NoteEditsRequest,
    NoteFetchRequest,
    ServerAddresses,
)
from grampus.cluster.monitor import SERVERS, api_urls
from grampus.domain.copy_status import COPY_KEYS, CopyReport, copy_key
from grampus.domain.note_path import (
    FILE_LIMIT,
    describe_too_large,
    is_notebook,
    read_note_path,
    size_limit,
)
from grampus.domain.note_sync import MAX_BATCH, MAX_BATCH_BYTES, EditResult, Outcome
from grampus.errors import (
    GrampusError,
    InvalidInput,
    NotFound,
    Problem,
    Refused,
    TooLarge,
    first_error,
)
from grampus.ids import content_hash
from grampus.ledger.notes.commands import ChangeNotes, NoteEdit
from grampus.ledger.notes.sync_queries import sizes_of_versions

router = new_router("/api/v1/note-sync", tags=["notes"])

T = TypeVar("T")
R = TypeVar("R")
#: Number of blobs of one request that are fetched from other servers at the same time.
PARALLEL = 8
#: Maximum number of working copies of people that have a key.
MAX_COPIES = 10_000
_MAX_SERVERS = 32
MSGPACK = "application/msgpack"
Hash = Annotated[
    str, Path(description="SHA-256 of the file in hexadecimal.", pattern="^[0-9a-f]{64}$")
]
_BINARY = {"schema": {"type": "string", "format": "binary"}}
_BODY_PROBLEMS = ("malformed", "request-timeout", "too-large", "invalid-input", "version-mismatch")
_FILES = msgspec.msgpack.Decoder(Annotated[list[bytes], msgspec.Meta(max_length=MAX_BATCH)])


@router.get(
    "/changes",
    operation_id="getFolderChanges",
    summary="List what has changed below a folder of notes",
    description="Includes every change that was already acknowledged. Without `cursor`, and"
    " whenever the changes cannot be told one by one, it lists everything.",
    response_model=FolderChangesAnswer,
    responses=responses("not-found", "version-mismatch"),
)
@may_be_heavy
async def get_changes(
    backend: TheBackend,
    notes: TheNotes,
    folder: Annotated[str, Query(description="Path of a folder. Default: the root.")] = "",
    cursor: Annotated[
        str, Query(max_length=200, description="The value from the previous response.")
    ] = "",
) -> Response:
    path = read_note_path(folder, "query.folder")
    await backend.barrier()
    found = await visible_changes(notes, path, cursor)
    return Response(msgspec.json.encode(found), media_type="application/json")


@router.post(
    "/changes",
    operation_id="changeNotes",
    dependencies=[TakesAuthor],
    summary="Save and delete several notes for a program",
    description="Applies the edits in order, each with its own condition and result. Upload the"
    " files first. The request can be repeated. Of these saves, the newest 3 of each author are"
    " kept, apart from those of people.",
    response_model=NoteEditResults,
    responses=responses(*WRITES, *_BODY_PROBLEMS),
)
@may_be_heavy
async def change_notes(
    backend: TheBackend,
    notes: TheNotes,
    uploads: TheUploads,
    body: Annotated[NoteEditsRequest, json_body()],
) -> Response:
    checked = [(edit, _check_path(notes, edit)) for edit in body.items]
    saved = [edit.hash for edit, no in checked if edit.action == "save" and edit.hash and not no]
    sizes = await backend.blobs.sizes(await _usable(notes, uploads, saved))
    refused = [no or await _check_bytes(backend, edit, sizes) for edit, no in checked]
    edits = tuple(
        NoteEdit(edit.path, edit.action, edit.seen, edit.hash, edit.size, edit.executable)
        for edit, result in zip(body.items, refused, strict=True)
        if result is None
    )
    applied = iter(await _apply(backend, edits, notes.author, body.by_run) if edits else ())
    results = [result or next(applied) for result in refused]
    return Response(msgspec.json.encode({"items": results}), media_type="application/json")


async def _usable(notes: NoteAccess, uploads: Uploads, hashes: list[str]) -> list[str]:
    """Returns those blobs that the caller has uploaded or may read. A hash is no permission."""
    if not notes.table.has_users or notes.rights.is_admin:
        return hashes
    readable = await offload(notes.backend, notes.readable_sizes, hashes, reads=False)
    foreign = set(await uploads.foreign([hash for hash in hashes if hash not in readable]))
    return [hash for hash in hashes if hash not in foreign]


def _check_path(notes: NoteAccess, edit: NoteEditRequest) -> EditResult | None:
    """Returns why an edit is not proposed, whatever its bytes are, or None."""
    path = edit.path
    try:
        canonical = read_note_path(path)
    except InvalidInput as error:
        return EditResult(path, "invalid", reason=error.problems[0].message)
    if not path or canonical != path:
        text = "a path has composed characters (NFC), and one slash between its names"
        return EditResult(path, "invalid", reason=text)
    if refusal := notes.refuse_write(path, is_folder=edit.action == "folder"):
        return EditResult(path, "invalid", reason=refusal)
    if edit.action == "save" and edit.size > size_limit(path):
        return EditResult(path, "invalid", reason=describe_too_large(path))
    return None


async def _check_bytes(
    backend: Backend, edit: NoteEditRequest, sizes: dict[str, int]
) -> EditResult | None:
    """Returns why the bytes of an edit cannot be saved, or None. `sizes` are those of the blobs."""
    if edit.action != "save":
        return None
    path, size = edit.path, sizes.get(edit.hash, -1)
    if size < 0:
        return EditResult(path, "no-blob", reason=f"{path} is not uploaded yet")
    if size != edit.size:
        return EditResult(path, "invalid", reason=f"{path} has {size} bytes, not {edit.size}")
    if is_notebook(path):
        if problem := await offload(backend, stored_notebook_problem, backend, path, edit.hash):
            return EditResult(path, "invalid", reason=problem)
    return None


async def _apply(
    backend: Backend, edits: tuple[NoteEdit, ...], author: str, by_run: bool
) -> list[EditResult]:
    sizes = {edit.hash: edit.size for edit in edits if edit.action == "save"}
    stored = await backend.reads.query(sizes_of_versions, list(sizes))
    if growth := sum(size for hash, size in sizes.items() if hash not in stored):
        await note_room.make_room(backend, growth, by_program=True)
    limit = note_room.limit_for_programs(backend)
    command = ChangeNotes(backend.clock.now(), edits, author, by_run, limit)
    answer = unwrap_answer(await backend.propose(command))
    full = note_room.describe_full(backend, by_program=True)
    return [
        EditResult(edit.path, outcome, revision, version, reason or full * (outcome == "full"))
        for edit, (outcome, revision, version, reason) in zip(
            edits, msgspec.convert(answer, list[tuple[Outcome, int, int, str]]), strict=True
        )
    ]


@router.post(
    "/fetch",
    operation_id="fetchNoteFiles",
    summary="Read the bytes of several notes",
    description=f"Returns a MessagePack map from hashes to bytes, at most {MAX_BATCH_BYTES} bytes"
    " together. It lacks what is not a version of a note, or cannot be read now.",
    response_class=Response,
    responses={
        200: {"content": {MSGPACK: _BINARY}},
        **responses(*_BODY_PROBLEMS),
    },
)
async def fetch_files(
    backend: TheBackend, notes: TheNotes, body: Annotated[NoteFetchRequest, json_body()]
) -> Response:
    sizes = await _sizes(notes, body.hashes)
    if sum(sizes.values()) > MAX_BATCH_BYTES:
        raise TooLarge(f"the files of one request have at most {MAX_BATCH_BYTES} bytes together")

    async def read(hash: str) -> bytes | None:
        try:
            return await read_blob(backend, hash)
        except GrampusError:
            return None

    found = await backend.blobs.read_local(sizes)
    elsewhere = [hash for hash in sizes if hash not in found]
    contents = zip(elsewhere, await _each(elsewhere, read), strict=True)
    found |= {hash: data for hash, data in contents if data is not None}
    return Response(msgspec.msgpack.encode(found), media_type=MSGPACK)


async def _sizes(notes: NoteAccess, hashes: list[str]) -> dict[str, int]:
    """Returns the sizes of those blobs that are versions of notes which the caller may read."""
    sizes = await offload(notes.backend, notes.readable_sizes, hashes, reads=True)
    if len(sizes) < len(set(hashes)):
        # This server can be behind the one that has listed them.
        await notes.backend.barrier()
        sizes = await offload(notes.backend, notes.readable_sizes, hashes, reads=True)
    return sizes


@router.get(
    "/files/{hash}",
    operation_id="getNoteFile",
    summary="Read the bytes of a note by their hash",
    response_class=Response,
    responses={
        200: {"content": {RAW: _BINARY}},
        **responses("not-found", "version-mismatch"),
    },
)
async def get_file(backend: TheBackend, notes: TheNotes, hash: Hash) -> Response:
    sizes = await _sizes(notes, [hash])
    if not sizes:
        raise NotFound(f"no version of a note has the hash {hash}")
    return await stream_blob(backend, hash, sizes[hash], RAW, {})


@router.head(
    "/files/{hash}",
    operation_id="hasNoteFile",
    summary="Check whether a file is uploaded",
    response_class=Response,
    responses=responses("not-found"),
)
async def has_file(notes: TheNotes, uploads: TheUploads, hash: Hash) -> Response:
    if not (await _usable(notes, uploads, [hash]) and await notes.backend.blobs.has(hash)):
        raise NotFound(f"there is no file {hash}")
    return Response(status_code=200)


@router.put(
    "/files/{hash}",
    operation_id="putNoteFile",
    summary="Upload a file for a program",
    description=f"The body is the file, at most {FILE_LIMIT} bytes. Save it as a note within five"
    " minutes. Returns 409 if there is no room.",
    responses=responses(*_BODY_PROBLEMS, "conflict"),
    openapi_extra={"requestBody": {"required": True, "content": {RAW: _BINARY}}},
)
async def put_file(backend: TheBackend, uploads: TheUploads, hash: Hash, request: Request) -> None:
    declared = request.headers.get("content-length", "")
    size = int(declared) if declared.isdecimal() else FILE_LIMIT
    if size <= FILE_LIMIT:
        await note_room.require_room(backend, size, by_program=True)
    with note_room.full_disk_refused():
        await backend.blobs.put(hash, read_body(request, FILE_LIMIT, "a file"))
        await uploads.record(hash)


@router.post(
    "/files",
    operation_id="putNoteFiles",
    summary="Upload several small files for a program",
    description=f"The body is a MessagePack array with the bytes of at most {MAX_BATCH} files,"
    f" which have at most {MAX_BATCH_BYTES} bytes together. Returns 409 if there is no room.",
    responses=responses(*_BODY_PROBLEMS, "conflict"),
    openapi_extra={"requestBody": {"required": True, "content": {MSGPACK: _BINARY}}},
)
async def put_files(backend: TheBackend, uploads: TheUploads, request: Request) -> None:
    # MessagePack adds up to five bytes to the array and to each file.
    limit = MAX_BATCH_BYTES + 5 * (MAX_BATCH + 1)
    body = b"".join([piece async for piece in read_body(request, limit)])
    try:
        contents = _FILES.decode(body)
    except msgspec.ValidationError as error:
        raise InvalidInput([Problem(str(error), field="body")]) from None
    except msgspec.DecodeError as error:
        raise HttpProblem("malformed", f"the body is not valid MessagePack: {error}") from None
    files = await asyncio.to_thread(lambda: {content_hash(data): data for data in contents})
    stored = await backend.reads.query(sizes_of_versions, list(files))
    if growth := sum(len(data) for hash, data in files.items() if hash not in stored):
        await note_room.require_room(backend, growth, by_program=True)
    with note_room.full_disk_refused():
        await backend.blobs.put_many(files)
        await uploads.record(*files)


@router.put(
    "/copies",
    operation_id="reportWorkingCopy",
    summary="Report how many files are only on one worker",
    description="Writes the key `/grampus/copies/PERSON/WORKER`.",
    responses=responses(*WRITES, *_BODY_PROBLEMS, "conflict"),
)
async def report_copy(
    backend: TheBackend, caller: TheCaller, body: Annotated[CopyReportRequest, json_body()]
) -> None:
    person = caller.user or body.person
    key = copy_key(person, body.worker)
    is_new = (await backend.keys.get(key)).item is None
    if is_new and await backend.keys.count(COPY_KEYS) >= MAX_COPIES:
        raise Refused(f"there are {MAX_COPIES} keys below {COPY_KEYS.decode()}: delete old ones")
    report = CopyReport(person, body.worker, body.only_here, backend.clock.now(), body.has_private)
    await backend.keys.put(key, msgspec.json.encode(report))


@router.get(
    "/servers",
    operation_id="getServerAddresses",
    summary="List the addresses of the servers that are alive",
    description="With them, a working copy keeps working while the servers are replaced.",
    response_model=ServerAddresses,
)
async def get_servers(backend: TheBackend, request: Request) -> ServerAddresses:
    page = await backend.keys.range(SERVERS, _MAX_SERVERS, b"")
    return ServerAddresses(items=api_urls((each.value for each in page.items), request.url.scheme))


async def _each(items: Iterable[T], work: Callable[[T], Awaitable[R]]) -> list[R]:
    """Returns the results of `work` for all items, PARALLEL at a time. Raises the first error."""
    waiting, results = enumerate(items), dict[int, R]()

    async def take_turns() -> None:
        for number, item in waiting:
            results[number] = await work(item)

    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(PARALLEL):
                group.create_task(take_turns())
    except ExceptionGroup as errors:
        raise first_error(errors) from None
    return [results[number] for number in range(len(results))]
