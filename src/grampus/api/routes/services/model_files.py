"""Routes for the parts of the files of models. Each part is a blob, named by its hash."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Annotated

from fastapi import Header, Path, Request, Response
from starlette.responses import StreamingResponse

from grampus.api.dependencies import TheBackend, new_router
from grampus.api.notes.note_room import require_spare
from grampus.api.problems import responses
from grampus.api.requests.resumed_bodies import read_resumable
from grampus.api.rights.uploads import TheUploads
from grampus.api.routes.runs.runs import RAW
from grampus.domain.model import PART_BYTES
from grampus.errors import NotFound

router = new_router("/api/v1", tags=["models"])

Hash = Annotated[
    str, Path(description="SHA-256 of the part in hexadecimal.", pattern="^[0-9a-f]{64}$")
]
_BODY = {RAW: {"schema": {"type": "string", "format": "binary"}}}


@router.put(
    "/model-files/{hash}",
    operation_id="putModelFile",
    summary="Store a part of a file of a model",
    description=f"The body is the part, at most {PART_BYTES} bytes. It is durable by the time the"
    " server responds. A part that no version of a model uses is deleted after a day.",
    responses=responses("malformed", "request-timeout", "too-large", "conflict"),
    openapi_extra={"requestBody": {"required": True, "content": _BODY}},
)
async def put_file(backend: TheBackend, uploads: TheUploads, hash: Hash, request: Request) -> None:
    length = request.headers.get("content-length", "")
    await require_spare(backend, min(int(length), PART_BYTES) if length.isdecimal() else PART_BYTES)
    await backend.blobs.put(hash, read_resumable(request, PART_BYTES, "a part"))
    await uploads.record(hash)


@router.head(
    "/model-files/{hash}",
    operation_id="hasModelFile",
    summary="Check whether a part is stored",
    response_class=Response,
    responses=responses("not-found"),
)
async def has_file(uploads: TheUploads, hash: Hash) -> Response:
    if not await uploads.has(hash):
        raise NotFound(f"there is no part {hash}")
    return Response(status_code=200)


@router.get(
    "/model-files/{hash}",
    operation_id="getModelFile",
    summary="Read a part of a file of a model",
    response_class=Response,
    responses={200: {"content": _BODY}, **responses("not-found")},
)
async def get_file(
    backend: TheBackend,
    uploads: TheUploads,
    hash: Hash,
    grampus_offset: Annotated[int, Header(ge=0, description="Skip this many bytes.")] = 0,
) -> Response:
    if await uploads.foreign([hash]):
        raise NotFound(f"there is no part {hash}")
    pieces = backend.blobs.open(hash)
    # Read before the answer begins, because it is 404 if there is no such part.
    first = await anext(pieces, b"")
    body, headers = _from(grampus_offset, first, pieces), {"Grampus-Offset": str(grampus_offset)}
    return StreamingResponse(body, headers=headers, media_type=RAW)


async def _from(offset: int, first: bytes, others: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    piece: bytes | None = first
    while piece is not None:
        yield piece[offset:]
        offset, piece = max(offset - len(piece), 0), await anext(others, None)
