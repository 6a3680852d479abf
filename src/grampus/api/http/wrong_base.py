"""Recognizes the clients of other APIs that have been given the wrong base URL."""

from __future__ import annotations

from collections.abc import Sequence

from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import BaseRoute, Match
from starlette.types import Scope

from grampus.api.backend import Backend
from grampus.api.gateway_url import service_url_for
from grampus.api.headers import header_of
from grampus.api.problems import address, problem
from grampus.domain.base_urls import find_misdirected, openai_error
from grampus.domain.service import service_path


def refuse_wrong_base(
    backend: Backend, routes: Sequence[BaseRoute], scope: Scope
) -> Response | None:
    """It answers 400: a 401 would blame a good token, and a 404 would look like a missing run."""
    api = find_misdirected(scope["path"], is_at_gateway=False)
    if api is None or any(route.matches(scope)[0] is not Match.NONE for route in routes):
        return None
    if not api.is_at_gateway:
        own = backend.url or f"{scope['scheme']}://{header_of(scope, b'host')}"
        return problem("malformed", api.explain(own), address(scope))
    url, _ = service_url_for(Request(scope), backend, "NAME")
    advice = api.explain(url and url.removesuffix(f"{service_path('NAME')}/"))
    # These clients don't show a problem document.
    error = openai_error(400, advice, "wrong_base_url") if api.is_openai else advice
    return JSONResponse({"error": error}, 400)
