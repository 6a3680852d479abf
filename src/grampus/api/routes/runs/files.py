"""Routes for the files that attempts have kept, each attempt in one zip archive.

Rule: with a credential, a file is only ever sent as bytes. A browser shows it only at a signed
address, in a sandbox (`signed_pages`).
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from functools import partial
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
from grampus.api.offloading.offload import offload
from grampus.api.problems import responses
from grampus.api.router import offload_response
from grampus.api.routes.runs.archive_index import read_archive
from grampus.api.routes.runs.kept_files import (
    Archives,
    KeptFile,
    find_archives,
    is_author,
    list_archives,
)
from grampus.api.routes.runs.kept_folders import TAR, read_tar
from grampus.api.routes.runs.runs import RAW, TaskName, TheRun
from grampus.api.schemas.runs.tracking import TaskFile, TaskFiles
from grampus.api.signed_pages import PAGE_HEADERS, media_type, read_page_token, sign_page
from grampus.errors import NotFound
from grampus.system.allowance import ITEM, spend

router = new_router("/api/v1", wait_until_current, tags=["runs"])

_KIND = "files"
_BYTES = {"schema": {"type": "string", "format": "binary"}}
#: Ends the subject of an address that also leads to unlisted files.
_OF_AUTHOR = "~all"
Attempt = Annotated[
    int | None, Query(ge=0, le=2**31, description="Default: the last attempt that has kept files.")
]


@router.get(
    "/runs/{id}/tasks/{task}/files",
    operation_id="listTaskFiles",
    summary="List the files that a task has kept",
    response_model=TaskFiles,
    responses=responses("not-found", "ambiguous-id"),
)
async def list_files(
    shared: TheState, request: Request, run: TheRun, task: TaskName, attempt: Attempt = None
) -> Response:
    archives = await _find_for(request, shared.backend, run, task, attempt)
    hashes = list(archives.hashes.values())
    # A hash alone doesn't say which files a job has named.
    is_plain = len(hashes) == 1 and (archives.is_for_author or archives.named is None)
    subject = hashes[0] if is_plain else f"{run}.{task}.{archives.attempt}"
    base = sign_archive(shared, subject + (_OF_AUTHOR if archives.is_for_author else ""))
    return await offload_response(request, partial(_list, shared.backend, archives, base))


def sign_archive(shared: AppState, subject: str) -> str:
    """Returns the address below which its files need no login. `subject` is usually its hash."""
    return sign_page(shared, _KIND, subject)


async def _list(backend: Backend, archives: Archives, base: str) -> TaskFiles:
    files, warnings = await list_archives(backend.blobs, archives)
    spend(ITEM * len(files))
    items = [
        TaskFile(
            name=name, size=files[name].entry.file_size, media_type=media_type(name),
            url=f"{base}/{quote(name)}",
        )
        for name in sorted(files)
    ]  # fmt: skip
    if archives.loss:
        warnings = [*warnings, archives.loss]
    return TaskFiles(
        attempt=archives.attempt, items=items, left_out=archives.left_out, warnings=warnings
    )


@router.get(
    "/runs/{id}/tasks/{task}/files/{name:path}",
    operation_id="getTaskFile",
    summary="Read a file that a task has kept",
    description="If the name ends with `/`, you get that folder as a tar archive. An empty name"
    " gives you all files.",
    response_class=Response,
    responses={
        200: {"content": {RAW: _BYTES, TAR: _BYTES}},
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
    archives = await _find_for(request, backend, run, task, attempt)
    await note_read(backend, caller_of(request), run, task)
    if not archives.hashes:
        raise NotFound(f"task {task} of run {run} has kept no files")
    if name.endswith("/") or not name:
        return await _send_folder(backend, archives, name)
    return await _send(backend, archives, name, RAW, {})


def add_pages(app: FastAPI) -> None:
    """Adds the route of signed addresses. A page finds the other files of its attempt beside it."""

    async def get_page(request: Request) -> Response:
        shared: AppState = request.app.state.shared
        signed = read_page_token(shared, _KIND, request.path_params["token"])
        subject, name = signed.removesuffix(_OF_AUTHOR), request.path_params["name"]
        if "." in subject:
            run, _, rest = subject.partition(".")
            task, _, attempt = rest.rpartition(".")  # An element has a dot in its name.
            archives = await _find(shared.backend, run, task, int(attempt))
        else:
            archives = Archives("", 0, {"": subject}, [], "")
        archives = archives._replace(is_for_author=signed != subject)
        return await _send(shared.backend, archives, name, media_type(name), PAGE_HEADERS)

    app.router.add_route(
        f"{PAGES}{_KIND}/{{token}}/{{name:path}}", get_page, include_in_schema=False
    )


async def _find(backend: Backend, run: str, task: str, attempt: int | None) -> Archives:
    found = await backend.reads.query(find_archives, run, task, attempt)
    if found is None:
        raise NotFound(f"run {run} has no task {task}")
    return found


async def _find_for(
    request: Request, backend: Backend, run: str, task: str, attempt: int | None
) -> Archives:
    found = await _find(backend, run, task, attempt)
    is_for_author = await backend.reads.query(is_author, caller_of(request), run)
    return found._replace(is_for_author=is_for_author)


async def _find_file(backend: Backend, archives: Archives, name: str) -> KeptFile:
    files = (await list_archives(backend.blobs, archives)).files
    if name not in files:
        raise NotFound(f"the task has kept no file {name[:200]}")
    return files[name]


async def _send_folder(backend: Backend, archives: Archives, folder: str) -> Response:
    files = (await list_archives(backend.blobs, archives)).files
    chosen = {name: kept for name, kept in files.items() if name.startswith(folder)}
    if not chosen:
        raise NotFound(f"the task has kept no files in {folder[:200] or 'its folder'}")
    return StreamingResponse(read_tar(backend.blobs, chosen), media_type=TAR)


async def _send(
    backend: Backend, archives: Archives, name: str, kind: str, headers: Mapping[str, str]
) -> Response:
    hash, entry = await offload(backend, _find_file, backend, archives, name)

    async def read() -> AsyncIterator[bytes]:
        with await backend.blobs.open_file(hash) as file:
            yield b""
            async for piece in read_archive(backend.blobs, file, entry):
                yield piece

    sent, pieces = {**headers, "Content-Length": str(entry.file_size)}, read()
    await anext(pieces)  # Before the status is sent, because it can raise NotFound.
    return StreamingResponse(pieces, headers=sent, media_type=kind)
