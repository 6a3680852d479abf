"""Routes for notes: notebooks and files that every server has.

Rule: the bytes of a note are a blob, which is stored before the command that refers to it. A note
is replaced only by a request that says which save it has seen (`api/notes/note_conditions.py`).
"""

from __future__ import annotations

from typing import Annotated, Literal
from urllib.parse import quote, unquote_to_bytes

import msgspec
from fastapi import Depends, Header, Path, Query, Request, Response

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.lineage_recording import note_stored_file
from grampus.api.notes.note_access import TheNotes
from grampus.api.notes.note_bytes import stream_blob
from grampus.api.notes.note_conditions import (
    MAX_TAG_LENGTH,
    Seen,
    has_seen,
    new_tag,
    read_condition,
    read_delete_condition,
)
from grampus.api.notes.note_uploads import PIECE_LIMIT, receive_note, receive_piece
from grampus.api.problems import WRITES, HttpProblem, responses, unwrap_answer
from grampus.api.requests.author import AUTHOR_HEADER, TakesAuthor
from grampus.api.requests.bodies import json_body
from grampus.api.responses import respond
from grampus.api.routes.runs.runs import RAW
from grampus.api.schemas.base import time_text
from grampus.api.schemas.workbench.notes import (
    FolderMade,
    NoteAnswer,
    NoteDeleted,
    NoteHistory,
    NoteMoved,
    NoteMoveRequest,
    NoteRestoreRequest,
    NoteSaved,
    NoteVersionAnswer,
)
from grampus.domain.note_path import (
    FILE_LIMIT,
    NOTEBOOK_LIMIT,
    is_notebook,
    read_note_path,
)
from grampus.errors import ConditionFailed, InvalidInput, NotFound, Problem, Refused
from grampus.ledger.commands import Command
from grampus.ledger.notes.commands import (
    ANY,
    MISSING,
    DeleteNote,
    MakeFolder,
    MoveNote,
    RestoreNote,
    SaveNote,
)
from grampus.ledger.notes.queries import (
    NoteVersionView,
    NoteView,
    find_note,
    note_history,
)

router = new_router("/api/v1", wait_until_current, tags=["notes"])

_NOTES = b"/api/v1/notes/"
NOTEBOOK = "application/x-ipynb+json"
#: Headers of an answer with the bytes of a note. The author is percent-encoded.
VERSION_HEADER, HASH_HEADER = "Grampus-Version", "Grampus-Hash"
_BODY = {"schema": {"type": "string", "format": "binary"}}


async def note_path(
    request: Request,
    path: Annotated[str, Path(description="Path of the note.", examples=["reports/sales.ipynb"])],
) -> str:
    """Returns the canonical path. It is decoded strictly, because the framework replaces bytes that
    are not UTF-8."""
    raw: bytes = (request.scope.get("raw_path") or b"").partition(b"?")[0]
    if raw.startswith(_NOTES):
        action = request.scope["route"].path.rpartition("}")[2].encode()
        try:
            path = unquote_to_bytes(raw[len(_NOTES) :].removesuffix(action)).decode()
        except UnicodeDecodeError:
            raise InvalidInput([Problem("is not UTF-8", field="path.path")]) from None
    found = read_note_path(path, "path.path")
    if not found:
        raise InvalidInput([Problem("names no note", field="path.path")])
    return found


ThePath = Annotated[str, Depends(note_path)]


async def writable_path(notes: TheNotes, path: ThePath) -> str:
    notes.require_write(path)
    return path


WritablePath = Annotated[str, Depends(writable_path)]
IfMatch = Annotated[
    str | None,
    Header(
        max_length=MAX_TAG_LENGTH,
        description="The `ETag` of an earlier response: only if nobody else has saved since. `*`:"
        " only if the note exists.",
    ),
]


def note_answer(view: NoteView, deleted: int | None = None) -> NoteAnswer:
    return NoteAnswer.of(
        view,
        deleted=time_text(deleted),
        by_program=bool(view.by_program),
        executable=bool(view.executable),
    )


async def propose(backend: Backend, command: Command) -> object:
    """Proposes a command and returns its answer. Raises HttpProblem when the client has not seen
    the newest save of the note. Its text names the author of that save."""
    try:
        return unwrap_answer(await backend.propose(command))
    except ConditionFailed as error:
        assert isinstance(command, SaveNote | DeleteNote | RestoreNote)
        raise await _changed(backend, command) from error


async def _changed(backend: Backend, command: SaveNote | DeleteNote | RestoreNote) -> HttpProblem:
    """Returns the problem for a write whose condition does not hold."""
    view = await backend.reads.query(find_note, command.path)
    if view is None:
        return HttpProblem("precondition-failed", f"{command.path} does not exist any more")
    state = f"{view.author} has saved version {view.version} at {time_text(view.saved)}"
    if command.seen == MISSING:
        detail = f"{command.path} exists: {state}"
    else:
        detail = f"{command.path} was changed since you have read it: {state}"
    return HttpProblem("precondition-failed", detail)


@router.get(
    "/notes/{path:path}",
    operation_id="getNote",
    summary="Read a note",
    description="Returns the bytes of the note. Its `ETag` belongs to this reader alone: send it"
    " as `If-Match` with each save, also repeatedly. With `If-None-Match`, the response is 304 if"
    f" the note has not changed. The headers `{VERSION_HEADER}`, `{AUTHOR_HEADER}`"
    f" (percent-encoded) and `{HASH_HEADER}` describe the version.",
    response_model=NoteAnswer | NoteHistory,
    responses={
        200: {"content": {RAW: _BODY, NOTEBOOK: _BODY}},
        304: {"description": "The note has not changed."},
        **responses("not-found", "conflict"),
    },
)
async def get_note(
    backend: TheBackend,
    notes: TheNotes,
    path: ThePath,
    view: Annotated[
        Literal["content", "info", "history"],
        Query(description="`info`: its description as JSON; `history`: the versions as JSON."),
    ] = "content",
    version: Annotated[
        int | None, Query(ge=1, le=2**53, description="An earlier version, even of a deleted file.")
    ] = None,
    if_none_match: Annotated[
        str | None,
        Header(
            max_length=MAX_TAG_LENGTH, description="The `ETag` of an earlier response, see above."
        ),
    ] = None,
) -> Response:
    if view == "history" or version is not None:
        await notes.require_read(path)
    if view == "history":
        return await _history(backend, path)
    if version is not None:
        if view == "info":
            text = "is not allowed together with `view=info`"
            raise InvalidInput([Problem(text, field="query.version")])
        for old in await backend.reads.query(note_history, path):
            if old.version == version:
                await note_stored_file(backend, notes.caller, path)
                return await _content(backend, path, old, {})
        raise NotFound(f"there is no version {version} of {path}")
    note = await notes.find(path)
    if view == "info":
        return respond(note_answer(note), headers={"ETag": f'"{note.revision}"'})
    if note.kind == "folder":
        raise Refused(f"{path} is a folder: GET /api/v1/notes?folder={quote(path)}")
    await note_stored_file(backend, notes.caller, path)
    headers = {"ETag": new_tag(backend, note.revision)}
    if has_seen(note.revision, if_none_match):
        return Response(status_code=304, headers=headers)
    return await _content(backend, path, note, headers)


async def _history(backend: Backend, path: str) -> Response:
    views = await backend.reads.query(note_history, path)
    if not views:
        raise NotFound(f"there is no note {path}")
    items = [NoteVersionAnswer.of(v, by_program=bool(v.by_program)) for v in views]
    return respond(NoteHistory(path=path, items=items))


async def _content(
    backend: Backend, path: str, found: NoteView | NoteVersionView, headers: dict[str, str]
) -> Response:
    # The media type must not be one that a browser would show as a page of this server.
    media = NOTEBOOK if is_notebook(path) else RAW
    described = {
        VERSION_HEADER: str(found.version),
        AUTHOR_HEADER: quote(found.author),
        HASH_HEADER: found.hash,
    }
    return await stream_blob(backend, found.hash, found.size, media, {**headers, **described})


@router.put(
    "/notes/{path:path}",
    operation_id="putNote",
    dependencies=[TakesAuthor],
    summary="Save a note",
    description=f"The body is the note: any bytes, at most {FILE_LIMIT}; for a path that ends with"
    f" `.ipynb` JSON of at most {NOTEBOOK_LIMIT} bytes. Missing folders are created. To replace a"
    " note, send `If-Match` or `replace`; without them, the note must not exist. The server"
    " responds after the commit.",
    response_model=NoteSaved,
    responses={
        202: {"description": "The piece is stored."},
        **responses(
            *WRITES,
            "malformed",
            "request-timeout",
            "conflict",
            "too-large",
            "precondition-failed",
            "precondition-required",
        ),
    },
    openapi_extra={"requestBody": {"required": True, "content": {RAW: _BODY}}},
)
async def put_note(
    backend: TheBackend,
    path: WritablePath,
    notes: TheNotes,
    request: Request,
    if_match: IfMatch = None,
    if_none_match: Annotated[
        str | None,
        Header(max_length=MAX_TAG_LENGTH, description="`*`: only if the note does not exist."),
    ] = None,
    replace: Annotated[
        bool, Query(description="Save it whatever is there. Not together with a condition.")
    ] = False,
    upload: Annotated[
        str | None,
        Query(max_length=300, description="To send the note in pieces: any name for this upload."),
    ] = None,
    piece: Annotated[
        int | None,
        Query(
            ge=-1,
            le=2**31,
            description="Number of this piece: 1, 2 and so on, and -1 for the last one, which saves"
            f" the note. A piece has at most {PIECE_LIMIT} bytes.",
        ),
    ] = None,
) -> Response:
    condition = read_condition(if_match, if_none_match)
    if replace and condition is not None:
        text = "is not allowed together with `If-Match` or `If-None-Match`"
        raise InvalidInput([Problem(text, field="query.replace")])
    if piece == 0 or (upload is None) != (piece is None):
        text = "needs `upload`, and is a number from 1, or -1 for the last piece"
        raise InvalidInput([Problem(text, field="query.piece")])
    if upload is None or piece is None:
        hash, size = await receive_note(backend, path, request)
    elif whole := await receive_piece(backend, path, request, upload, piece, notes.caller.user):
        hash, size = whole
    else:
        return Response(status_code=202)
    seen = condition or Seen(ANY if replace else MISSING)
    command = SaveNote(backend.clock.now(), path, hash, size, seen.revision, seen.tag, notes.author)
    try:
        answer = await propose(backend, command)
    except HttpProblem as error:
        if condition is not None or error.kind != "precondition-failed":
            raise
        text = f"{error}: send the `ETag` that you have read as `If-Match`, or `?replace=true`"
        raise HttpProblem("precondition-required", text) from None
    version, revision = msgspec.convert(answer, tuple[int, int])
    headers = {"ETag": new_tag(backend, revision)}
    return respond(NoteSaved(path=path, version=version, revision=revision), headers=headers)


@router.delete(
    "/notes/{path:path}",
    operation_id="deleteNote",
    dependencies=[TakesAuthor],
    summary="Delete a note or a folder",
    description="A deleted note can be restored for 30 days.",
    responses=responses(*WRITES, "not-found", "conflict", "precondition-failed"),
)
async def delete_note(
    backend: TheBackend,
    path: WritablePath,
    notes: TheNotes,
    if_match: IfMatch = None,
    all: Annotated[bool, Query(description="Also a folder that is not empty.")] = False,
) -> NoteDeleted:
    seen = read_delete_condition(if_match)
    count = await propose(backend, DeleteNote(backend.clock.now(), path, seen, all, notes.author))
    return NoteDeleted(path=path, count=msgspec.convert(count, int))


@router.post(
    "/notes/{path:path}/move",
    operation_id="moveNote",
    dependencies=[TakesAuthor],
    summary="Rename a note or a folder",
    description="Its versions and tags stay valid.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def move_note(
    backend: TheBackend,
    path: WritablePath,
    notes: TheNotes,
    body: Annotated[NoteMoveRequest, json_body()],
) -> NoteMoved:
    to = read_note_path(body.to, "to")
    if not to:
        raise InvalidInput([Problem("names no note", field="to")])
    notes.require_write(to)
    count = await propose(backend, MoveNote(backend.clock.now(), path, to, notes.author))
    return NoteMoved(path=to, count=msgspec.convert(count, int))


@router.post(
    "/notes/{path:path}/restore",
    operation_id="restoreNote",
    dependencies=[TakesAuthor],
    summary="Restore a version of a note",
    description="Makes an earlier version the newest one, also if the note is deleted. No version"
    " is lost.",
    responses=responses(*WRITES, "not-found", "conflict", "precondition-failed"),
)
async def restore_note(
    backend: TheBackend,
    path: WritablePath,
    notes: TheNotes,
    body: Annotated[NoteRestoreRequest, json_body()],
    if_match: IfMatch = None,
) -> NoteSaved:
    seen = read_delete_condition(if_match)
    command = RestoreNote(backend.clock.now(), path, body.version, seen, notes.author)
    version, revision = msgspec.convert(await propose(backend, command), tuple[int, int])
    return NoteSaved(path=path, version=version, revision=revision)


@router.post(
    "/notes/{path:path}/create-folder",
    operation_id="createFolder",
    dependencies=[TakesAuthor],
    summary="Create a folder for notes",
    description="Creates missing folders above it, too.",
    responses=responses(*WRITES, "conflict"),
)
async def create_folder(backend: TheBackend, path: ThePath, notes: TheNotes) -> FolderMade:
    notes.require_write(path, is_folder=True)
    answer = await propose(backend, MakeFolder(backend.clock.now(), path, notes.author))
    return FolderMade(path=path, created=answer == "created")
