"""Calls the routes that read and write one key without FastAPI's routing and parameter handling,
which take several times as long as the routes themselves.

Rule: this is the innermost middleware, so a request has passed all the others. It calls the same
check of rights, the same route and the same error handlers as FastAPI would. A request with
anything to validate, such as `?stale` or an overlong header, is left to FastAPI.
"""

from __future__ import annotations

import re

from fastapi import Request, Response
from fastapi.routing import APIRoute
from starlette.types import ASGIApp, Receive, Scope, Send

from grampus.api.backend import Backend
from grampus.api.problems import HttpProblem, error_response
from grampus.api.requests.conditional_requests import MAX_HEADER_LENGTH
from grampus.api.rights.rights import check_route
from grampus.api.routes.keys import kv
from grampus.errors import GrampusError

_PREFIX = "/api/v1/kv/"
_BY_NAME = {each.operation_id: each for each in kv.router.routes if isinstance(each, APIRoute)}
ROUTES = {"GET": _BY_NAME["getKey"], "PUT": _BY_NAME["putKey"]}
#: The only query that needs no validation. Every registration has it.
_SESSION = re.compile(rb"session=([1-9][0-9]{0,17})")
_SEEN = kv.SEEN.lower().encode()
#: The headers that these routes take as parameters, with their maximum lengths.
HEADERS = {
    b"if-match": MAX_HEADER_LENGTH,
    b"if-none-match": MAX_HEADER_LENGTH,
    _SEEN: kv.MAX_SEEN_LENGTH,
}


class KeyShortcut:
    def __init__(self, app: ASGIApp, backend: Backend) -> None:
        self._app = app
        self._backend = backend

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if (given := _parameters_of(scope)) is None:
            await self._app(scope, receive, send)
            return
        scope["route"] = ROUTES[scope["method"]]
        scope["path_params"] = {"key": scope["path"].removeprefix(_PREFIX)}
        request = Request(scope, receive)
        try:
            response = await self._call_route(request, given)
        except (GrampusError, HttpProblem) as error:
            response = error_response(request, error)
        await response(scope, receive, send)

    async def _call_route(self, request: Request, given: dict[bytes, str]) -> Response:
        check_route(request)
        key = await kv.key_of(request, request.path_params["key"])
        if_match, if_none_match = given.get(b"if-match"), given.get(b"if-none-match")
        if request.method == "PUT":
            session = int(given[b"session"]) if b"session" in given else None
            return await kv.put_key(self._backend, key, request, if_match, if_none_match, session)
        view = await kv.view_of(request, self._backend, seen=given.get(_SEEN))
        return await kv.get_key(self._backend, key, view, request, if_match, if_none_match)


def _parameters_of(scope: Scope) -> dict[bytes, str] | None:
    """Returns the session and the `HEADERS` of a request, or None if it needs FastAPI."""
    path, method = scope["path"], scope["method"]
    if not path.startswith(_PREFIX) or method not in ROUTES:
        return None
    if "\n" in path:  # The router's patterns don't match a line break.
        return None
    given: dict[bytes, str] = {}
    if query := scope["query_string"]:
        if method != "PUT" or (session := _SESSION.fullmatch(query)) is None:
            return None
        given[b"session"] = session[1].decode()
    for name, value in scope["headers"]:
        if name in HEADERS:
            if name in given or not 0 < len(value) <= HEADERS[name]:
                return None
            given[name] = value.decode("latin-1")
        elif method == "GET" and name in (b"content-length", b"transfer-encoding"):
            return None  # The body may contain options.
    return given
