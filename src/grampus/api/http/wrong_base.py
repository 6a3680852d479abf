"""Recognizes the clients of other APIs that have been given the wrong base URL."""

from __future__ import annotations

from collections.abc import Sequence

from starlette.requests import Request
from starlette.routing import BaseRoute, Match
from starlette.types import Scope

from grampus.api.backend import Backend
from grampus.api.gateway_url import service_url_for
from grampus.api.headers import header_of
from grampus.domain.base_urls import find_misdirected
from grampus.domain.service import service_path


def explain_wrong_base(backend: Backend, routes: Sequence[BaseRoute], scope: Scope) -> str:
    """Returns the advice for such a request, or ""."""
    api = find_misdirected(scope["path"], is_at_gateway=False)
    if api is None or any(route.matches(scope)[0] is not Match.NONE for route in routes):
        return ""
    if not api.is_at_gateway:
        return api.explain(backend.url or f"{scope['scheme']}://{header_of(scope, b'host')}")
    url, _ = service_url_for(Request(scope), backend, "NAME")
    return api.explain(url and url.removesuffix(f"{service_path('NAME')}/"))
