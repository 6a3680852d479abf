"""Routes for the files that attempts have kept, each attempt in one zip archive.

Rule: with a credential, a file is only ever sent as bytes. A browser shows it only at a signed
address, in a sandbox (`signed_pages`).
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from typing import Annotated
from urllib.parse import quote

from fastapi import FastAPI, Path, Query, Request, Response
from starlette.responses import StreamingResponse

from grampus.api.backend import Backend
from grampus.api.dependencies import (
    AppState,
    TheBackend,
    TheState,
    caller_of,
    new_router,
    wait_until_current,
)
from grampus.api.http.request_guard import PAGES
from grampus.api.lineage_recording import note_read
from grampus.api.problems import responses
from grampus.api.routes.runs.archive_index import index_of, read_archive
from grampus.api.routes.runs.runs import RAW, TaskName, TheRun
from grampus.api.schemas.runs.tracking import TaskFile, TaskFiles
from grampus.api.signed_pages import PAGE_HEADERS, media_type, read_page_token, sign_page
from grampus.domain.training.outcome import KeptFiles
from grampus.errors import NotFound
from grampus.ledger.runs.queries.work.tracking import files_of_attempt

router = new_router("/api/v1", wait_until_current, tags=["runs"])

_KIND = "files"
Attempt = Annotated[
    int | None, Query(ge=0, le=2**31, description="Default: the last attempt that has kept files.")
]


@router.get(
    "/runs/{id}/tasks/{task}/files",
    operation_id="listTaskFiles",
    summary="List the files that a task has kept",
    responses=responses("not-found", "ambiguous-id"),
)
async def list_files(
    shared: TheState, run: TheRun, task: TaskName, attempt: Attempt = None
) -> TaskFiles:
    number, kept = await _find(shared.backend, run, task, attempt)
    items = []
    if kept.blob is not None:
        base = sign_page(shared, _KIND, kept.blob)
        with await shared.backend.blobs.open_file(kept.blob) as file:
            members = (await asyncio.to_thread(index_of, kept.blob, file)).values()
        for member in sorted(members, key=lambda each: each.filename):
            name, url = member.filename, f"{base}/{quote(member.filename)}"
            items.append(
                TaskFile(name=name, size=member.file_size, media_type=media_type(name), url=url)
            )
    return TaskFiles(attempt=number, items=items, left_out=kept.left_out.splitlines())


@router.get(
    "/runs/{id}/tasks/{task}/files/{name:path}",
    operation_id="getTaskFile",
    summary="Read a file that a task has kept",
    response_class=Response,
    responses={
        200: {"content": {RAW: {"schema": {"type": "string", "format": "binary"}}}},
        **responses("not-found", "ambiguous-id"),
    },
)
async def get_file(
    backend: TheBackend,
    run: TheRun,
    task: TaskName,
    name: Annotated[str, Path(max_length=512, description="Its path in the folder of the task.")],
    request: Request,
    attempt: Attempt = None,
) -> Response:
    _, kept = await _find(backend, run, task, attempt)
    await note_read(backend, caller_of(request), run, task)
    if kept.blob is None:
        raise NotFound(f"task {task} of run {run} has kept no files")
    return await _send(backend, kept.blob, name, RAW, {})


def add_pages(app: FastAPI) -> None:
    """Adds the route of signed addresses. A page finds the other files of its attempt beside it."""

    async def get_page(request: Request) -> Response:
        shared: AppState = request.app.state.shared
        hash = read_page_token(shared, _KIND, request.path_params["token"])
        name = request.path_params["name"]
        return await _send(shared.backend, hash, name, media_type(name), PAGE_HEADERS)

    app.router.add_route(
        f"{PAGES}{_KIND}/{{token}}/{{name:path}}", get_page, include_in_schema=False
    )


async def _find(
    backend: Backend, run: str, task: str, attempt: int | None
) -> tuple[int, KeptFiles]:
    found = await backend.reads.query(files_of_attempt, run, task, attempt)
    if found is None:
        raise NotFound(f"run {run} has no task {task}")
    return found[0], found[1] or KeptFiles(None, 0, 0)


async def _send(
    backend: Backend, hash: str, name: str, kind: str, headers: Mapping[str, str]
) -> Response:
    async def read() -> AsyncIterator[bytes]:
        with await backend.blobs.open_file(hash) as file:
            index = await asyncio.to_thread(index_of, hash, file)
            if name not in index:
                raise NotFound(f"the task has kept no file {name[:200]}")
            sent["Content-Length"] = str(index[name].file_size)
            yield b""
            async for piece in read_archive(backend.blobs, file, index[name]):
                yield piece

    sent, pieces = dict(headers), read()
    await anext(pieces)  # Before the status is sent, because it can raise NotFound.
    return StreamingResponse(pieces, headers=sent, media_type=kind)
