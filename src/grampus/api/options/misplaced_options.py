"""Handles a body that is sent to a route which takes none.

Rule: options in such a body join the query before anything reads it, so rights checks, the handler
and the audit log all see one request. Earlier releases ignored these bodies, so anything else in
them gets a warning. Only a dry run is refused, because the route would really act.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any
from urllib.parse import parse_qs, urlencode

from fastapi import Request, Response
from starlette.requests import ClientDisconnect

from grampus.api.lazy_route import LazyRoute
from grampus.api.options.query_parameters import open_prefixes, query_names
from grampus.api.problems import HttpProblem
from grampus.api.warning_header import add_warning
from grampus.domain.scalars.strict_json import unique_keys
from grampus.errors import InvalidInput, Problem

#: About what fits into a query.
MAX_BYTES = 64 * 1024
_TIMEOUT_S = 30
#: The key of the body in the ASGI scope. `OnBehalf` can still repeat a request that has it.
SPARE_BODY = "grampus.spare_body"
IGNORED_BODY = "the body is ignored, because this request takes none"
_DRY_RUN = re.compile(r"dry[-_]?run|validate[-_]?only|preview|plan", re.IGNORECASE)
_TRUE = {"true", "1", "yes", "on", "all"}
#: A dry run in JSON, a form or multipart data, for a body that is too large or odd to parse.
_DRY_RUN_FIELD = re.compile(
    rf"""(?<![\w-])({_DRY_RUN.pattern})["']?"""
    r"(?:\s{0,99}[:=]|\r?\n(?:[^\r\n]{1,200}\r?\n){0,5}\r?\n)"
    rf"""[\s"'\[]{{0,99}}(?:{"|".join(sorted(_TRUE))})\b""",
    re.IGNORECASE,
)
_MAX_FIELD_BYTES = 2048


class OptionsRoute(LazyRoute):
    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        handler = super().get_route_handler()
        if self.body_field or "requestBody" in (self.openapi_extra or {}):
            return handler

        async def with_options(request: Request) -> Response:
            if body := await read_spare_body(request):
                _move_options(request, body)
                request = Request(request.scope, request.receive)  # The first has cached its query.
            return await handler(request)

        return with_options


async def read_spare_body(request: Request) -> bytes:
    """Returns the body of a request that needs none, also when it is decided a second time."""
    scope, headers = request.scope, request.headers
    if headers.get("content-length", "0") == "0" and "transfer-encoding" not in headers:
        return b""
    if "caller" not in scope:  # Without credentials, nobody may keep the server waiting.
        add_warning(scope, IGNORED_BODY)
        return b""
    if SPARE_BODY not in scope:
        scope[SPARE_BODY] = b""  # `OnBehalf` looks for it during the read.
        scope[SPARE_BODY] = await _read(request)
    body: bytes = scope[SPARE_BODY].strip()
    return b"" if body in (b"{}", b"null") else body


async def _read(request: Request) -> bytes:
    """Of a body that is too large, only the field that asks for a dry run is returned."""
    body, size, dry_run = bytearray(), 0, ""
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            async for piece in request.stream():
                body += piece
                size += len(piece)
                if size > MAX_BYTES:
                    if request.method in ("GET", "HEAD") or (dry_run := _find_dry_run(body)):
                        break
                    del body[:-_MAX_FIELD_BYTES]
    except (TimeoutError, ClientDisconnect):
        raise HttpProblem("request-timeout", "the end of the body didn't arrive") from None
    if size <= MAX_BYTES:
        return bytes(body)
    add_warning(request.scope, f"the body is ignored: it exceeds {MAX_BYTES} bytes")
    return dry_run.encode()


def _find_dry_run(body: bytes | bytearray) -> str:
    """Returns the field as a form, or ""."""
    found = _DRY_RUN_FIELD.search(body.decode("latin-1"))
    return f"{found[1]}=true" if found else ""


def _move_options(request: Request, body: bytes) -> None:
    """Raises InvalidInput."""
    scope, route = request.scope, request.scope["route"]
    if (fields := _parse(body)) is None:
        add_warning(scope, IGNORED_BODY)
        fields = parse_qs(_find_dry_run(body))
    known, prefixes = query_names(route), open_prefixes(route.openapi_extra)
    takes = ", ".join([*known, *(f"{prefix}NAME" for prefix in prefixes)]) or "no options"
    query = parse_qs(scope["query_string"].decode("latin-1"), keep_blank_values=True)
    moved = {}
    for name, values in fields.items():
        if name in query:
            if values != query[name]:
                add_warning(scope, f"`{name[:80]}` in the body is ignored: the query has it too")
        elif name in known or name.startswith(prefixes):
            moved[name] = values
        elif _asks_for_dry_run(name, values) and request.method not in ("GET", "HEAD"):
            text = "this route has no dry run, so nothing was done. Remove the field to go ahead"
            raise InvalidInput([Problem(text, field=name, allowed=takes)])
        else:
            add_warning(scope, f"`{name[:80]}` in the body is ignored: this route takes {takes}")
    added = urlencode(moved, doseq=True, errors="replace").encode()
    scope["query_string"] = b"&".join(filter(None, (scope["query_string"], added)))


def _asks_for_dry_run(name: str, values: list[str]) -> bool:
    return bool(_DRY_RUN.fullmatch(name)) and values[0].lower() in _TRUE


def _parse(body: bytes) -> dict[str, list[str]] | None:
    """Returns the fields of a JSON object or a form that aren't empty, or None for another body.
    The content type doesn't count, because `curl -d` calls both a form."""
    with suppress(ValueError, RecursionError):
        if re.match(rb"\w[\w.%-]*=", body):
            return parse_qs(body.decode())
        if isinstance(fields := json.loads(body, object_pairs_hook=unique_keys), dict):
            return {name: texts for name, value in fields.items() if (texts := _texts(value))}
    return None


def _texts(value: object) -> list[str]:
    values = value if isinstance(value, list) else [value]
    given = (each for each in values if each not in (None, ""))
    return [each if isinstance(each, str) else json.dumps(each) for each in given]
