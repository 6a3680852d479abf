"""Signed addresses at which the console shows artifacts (`signed_pages`)."""

from __future__ import annotations

import re
from functools import partial
from urllib.parse import quote

from fastapi import FastAPI, Request, Response
from starlette.responses import StreamingResponse

from grampus.api.dependencies import AppState
from grampus.api.experiments.artifacts import Artifact, Files, read_file
from grampus.api.http.request_guard import PAGES
from grampus.api.signed_pages import PAGE_HEADERS, media_type, read_page_token, sign_page
from grampus.errors import NotFound
from grampus.ledger.experiments.queries import read_artifacts

_KIND = "artifacts"
#: The console lists at most so many files of a folder.
MAX_SHOWN = 5_000


async def list_files(shared: AppState, folder: Artifact, find: str) -> dict[str, object]:
    """Returns the files below a folder that have `find` in their path, each with its address."""
    base = sign_page(shared, _KIND, folder.path.encode().hex())
    return await folder.describe(partial(_list, base, find))  # This checks the caller's roles.


def _list(base: str, find: str, files: Files) -> dict[str, object]:
    names = sorted((name for name in files if name and find.lower() in name.lower()), key=_order)
    items = [
        {
            "name": name,
            "size": files[name].size,
            "media_type": media_type(name),
            "url": f"{base}/{quote(name)}",
        }
        for name in names[:MAX_SHOWN]
    ]
    return {"items": items, "total": len(names)}


def _order(name: str) -> tuple[str, str]:
    """Sorts `epoch_2.png` before `epoch_10.png`."""
    return re.sub("[0-9]+", lambda digits: digits[0].zfill(20), name), name


def add_pages(app: FastAPI) -> None:
    """Adds the route of signed addresses. A page finds the other files of its folder beside it."""

    async def get_page(request: Request) -> Response:
        shared: AppState = request.app.state.shared
        folder = bytes.fromhex(read_page_token(shared, _KIND, request.path_params["token"]))
        name = request.path_params["name"]
        path = f"{folder.decode()}/{name}"
        found = await shared.backend.reads.query(read_artifacts, path, 1)
        if not found or found[0].path != path:
            raise NotFound(f"there is no artifact {name[:200]}")
        headers = {**PAGE_HEADERS, "Content-Length": str(found[0].size)}
        pieces = read_file(shared.backend, found[0])
        return StreamingResponse(pieces, headers=headers, media_type=media_type(name))

    app.router.add_route(
        f"{PAGES}{_KIND}/{{token}}/{{name:path}}", get_page, include_in_schema=False
    )
