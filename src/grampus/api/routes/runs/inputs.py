"""Route for the code and the inputs of a task, which `grampus run debug` downloads."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Annotated, Literal

import msgspec
from fastapi import Query, Response
from msgspec.structs import replace
from starlette.responses import StreamingResponse

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.routes.runs.archive_index import read_archive
from grampus.api.routes.runs.results import raw_result
from grampus.api.routes.runs.runs import RAW, TaskName, TheRun
from grampus.errors import NotFound

router = new_router("/api/v1", wait_until_current, tags=["runs"])


@router.get(
    "/runs/{id}/tasks/{task}/inputs",
    operation_id="getTaskInputs",
    summary="Download the code or an input of a task",
    description="`invocation` is the MessagePack that a worker gets, without secrets and"
    " credentials. It names the task's inputs and files. `code` and `files` are zip archives.",
    response_class=Response,
    responses={
        200: {"content": {RAW: {"schema": {"type": "string", "format": "binary"}}}},
        **responses("not-found", "ambiguous-id", "conflict"),
    },
)
async def get_inputs(
    backend: TheBackend,
    run: TheRun,
    task: TaskName,
    part: Annotated[
        Literal["invocation", "code", "input", "files"], Query(description="What to download.")
    ] = "invocation",
    name: Annotated[str, Query(max_length=128, description="Which input or files.")] = "",
) -> Response:
    invocation = await backend.read_invocation(run, task)
    if part == "invocation":
        # Each input is downloaded separately, and an item can be too large for this message.
        inputs = {key: replace(value, data=None) for key, value in invocation.inputs.items()}
        return Response(msgspec.msgpack.encode(replace(invocation, inputs=inputs)), media_type=RAW)
    if part == "input" and name in invocation.inputs:
        return await raw_result(backend, invocation.inputs[name])
    files = invocation.files | invocation.member_files
    archive = {"code": invocation.bundle, "files": files.get(name)}.get(part)
    if not archive:
        raise NotFound(f"{task} has no {part} {name}".strip())
    (await backend.blobs.open_file(archive)).close()  # Raises NotFound before the status is sent.
    pieces = backend.blobs.open(archive) if part == "code" else _read_files(backend, archive)
    return StreamingResponse(pieces, media_type=RAW)


async def _read_files(backend: Backend, hash: str) -> AsyncIterator[bytes]:
    with await backend.blobs.open_file(hash) as archive:
        async for piece in read_archive(backend.blobs, archive):
            yield piece
