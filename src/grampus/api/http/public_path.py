"""Removes the path of the setting `url` from requests whose proxy has left it in."""

from __future__ import annotations

from collections.abc import Iterable
from urllib.parse import unquote, urlsplit

from starlette.types import ASGIApp, Receive, Scope, Send


def removable_prefix(url: str | None, routes: Iterable[str]) -> str:
    """Returns the path of `url`, or "" if it could also be the start of one of the routes."""
    prefix = urlsplit(url or "").path.rstrip("/")
    is_ambiguous = any(route.split("/")[:2] == prefix.split("/")[:2] for route in routes)
    return "" if is_ambiguous else prefix


class PublicPath:
    """Must be the outermost middleware, so that the guard and the router see the same path."""

    def __init__(self, app: ASGIApp, prefix: str) -> None:
        self._app = app
        self._prefix = prefix.encode()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        raw: bytes = scope.get("raw_path") or b""
        if raw.startswith(self._prefix + b"/"):
            path = scope["path"].removeprefix(unquote(self._prefix))
            scope = {**scope, "path": path, "raw_path": raw.removeprefix(self._prefix)}
        await self._app(scope, receive, send)
