"""Routes of the web console: its page at `/` and the files beside it.

Rule: the files need no login and hold no data. Their names never change, so that a page finds them
at a server of another version too. Therefore a browser has to ask at each use whether a file has
changed (`no-cache`), and gets 304 if it has not.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from urllib.parse import urlencode

from fastapi import FastAPI, Request, Response

from grampus.api.compression import accepts_gzip
from grampus.console.files import INDEX, POLICY, StaticFile
from grampus.domain.secrets.provider import CALLBACK

#: Text at `/` for all clients but browsers.
START = """\
This is a Grampus server. Its API is described in /api/v1/openapi.json. Requests need the token of
this server. /healthz and /readyz report its health, /metrics its metrics.

From a terminal:  grampus run list
"""
#: Text at `/` for browsers if the package has no files of the console.
NOT_BUILT = """\
This installation of Grampus does not contain the web console. Install a released package, or run
`make console` in the source folder and start the server again.
"""
_POLICY = {"Content-Security-Policy": POLICY}


def add_console(app: FastAPI, files: Mapping[str, StaticFile]) -> frozenset[str]:
    """Adds the routes, and returns their paths. None of them needs a login."""

    @app.get("/", include_in_schema=False)
    async def start(request: Request) -> Response:
        headers = {**_POLICY, "Vary": "Accept"}
        if not _is_browser(request):
            return Response(START, headers=headers, media_type="text/plain")
        if INDEX not in files:
            return Response(NOT_BUILT, headers=headers, media_type="text/plain")
        return await _respond(request, files[INDEX], vary="Accept, Accept-Encoding")

    paths = {f"/{name}": file for name, file in files.items() if name != INDEX}
    for path, file in paths.items():
        app.get(path, include_in_schema=False)(_route(file))
    # A plain route, because providers add query parameters of their own.
    app.router.add_route(CALLBACK, _return_from_provider, include_in_schema=False)
    return frozenset({"/", CALLBACK, *paths})


async def _return_from_provider(request: Request) -> Response:
    """Passes what the OpenID Connect provider has sent on to the page, which logs in with it."""
    given = request.query_params
    names = "code", "state", "error", "error_description"
    passed = {name: given[name] for name in names if name in given}
    if passed.get("error") == "invalid_scope":
        # Keycloak lists the scopes of a whole realm, and refuses those that a client lacks.
        said = passed.get("error_description", "").rstrip(".")
        advice = "An admin can allow these scopes for the client, or choose others with --scopes"
        passed["error_description"] = f"{said}. {advice}" if said else advice
    return Response(status_code=303, headers={"Location": f"../#/sso?{urlencode(passed)}"})


def _route(file: StaticFile) -> Callable[[Request], Awaitable[Response]]:
    async def get_file(request: Request) -> Response:
        return await _respond(request, file)

    return get_file


async def _respond(request: Request, file: StaticFile, vary: str = "Accept-Encoding") -> Response:
    headers = {**_POLICY, "ETag": file.etag, "Cache-Control": "no-cache", "Vary": vary}
    if file.is_unchanged(request.headers.get("if-none-match", "")):
        return Response(status_code=304, headers=headers)
    content = file.content
    if file.is_compressible and accepts_gzip(request.headers.get("accept-encoding", "")):
        # The first request compresses the file, which would block the event loop.
        content = await asyncio.to_thread(lambda: file.compressed)
        headers["Content-Encoding"] = "gzip"
    return Response(content, headers=headers, media_type=file.media_type)


def _is_browser(request: Request) -> bool:
    """Returns True if the client names HTML among the types that it accepts. Programs such as curl
    accept any type, and get text."""
    accepted = request.headers.get("accept", "").lower().split(",")
    return any(each.partition(";")[0].strip() == "text/html" for each in accepted)
