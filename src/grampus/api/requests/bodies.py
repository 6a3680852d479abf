"""Reads bodies of requests, with limits for their size and time, and validates them.

Rule: a route declares the model and the maximum size of its body. An invalid body does not reach
the route, and the answer lists all its errors.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any, TypeVar

import msgspec
from fastapi import Request
from pydantic import BaseModel, ValidationError
from starlette.types import Message

from grampus.api.headers import header_of
from grampus.api.offloading.offload import compute
from grampus.api.problems import HttpProblem, convert_pydantic_error, refuse_many_unknown
from grampus.api.router import Body, Unparsed
from grampus.domain.scalars.strict_json import decode_json
from grampus.system.allowance import spend

JSON_LIMIT = 1024 * 1024
WORKFLOW_LIMIT = 8 * 1024 * 1024
BUNDLE_LIMIT = 256 * 1024 * 1024
#: Maximum number of values in a body. Each takes up to about 100 bytes of memory.
PARTS_LIMIT = 1_000_000
#: A body with more values is first checked in a work process, because each could be an error.
_MANY_PARTS = 30_000
#: The microseconds that a route takes for each byte of its body, which it checks in several passes.
BODY_BYTE = 0.25
#: Maximum time in seconds between two pieces of a body.
BODY_TIMEOUT_S = 30.0

Model = TypeVar("Model", bound=BaseModel)


async def read_body(
    request: Request, limit: int, what: str = "a body here", max_pause_s: float | None = None
) -> AsyncIterator[bytes]:
    """Yields the body in pieces. Raises HttpProblem if it has more than `limit` bytes, if it pauses
    too long, or if the connection ends."""
    declared = header_of(request.scope, b"content-length")
    if declared.isdecimal() and int(declared) > limit:
        raise _too_large(what, limit)
    size, has_more = 0, True
    while has_more:
        message = await _receive(request, max_pause_s or BODY_TIMEOUT_S)
        if message["type"] == "http.disconnect":
            raise HttpProblem("malformed", "the connection was closed before the end of the body")
        piece, has_more = message.get("body", b""), message.get("more_body", False)
        size += len(piece)
        if size > limit:
            raise _too_large(what, limit)
        if piece:
            yield piece


async def _receive(request: Request, timeout_s: float) -> Message:
    try:
        async with asyncio.timeout(timeout_s):
            return await request.receive()
    except TimeoutError:
        raise HttpProblem("request-timeout", f"no data for {timeout_s:.0f} seconds") from None


def _too_large(what: str, limit: int) -> HttpProblem:
    return HttpProblem("too-large", f"{what} is at most {limit} bytes")


def json_body(limit: int = JSON_LIMIT) -> Body:
    """Marks a route's JSON body: `asked: Annotated[PoolRequest, json_body()]`."""

    def reader_of(model: type[BaseModel], is_heavy: bool) -> Callable[[Request], object]:
        async def read_unparsed(request: Request) -> Unparsed:
            return Unparsed(partial(parse_body, await read_json(request, limit), model))

        return read_unparsed if is_heavy else json_reader(model, limit)

    return Body(reader_of, json_body_doc)


def json_reader(model: type[Model], limit: int) -> Callable[[Request], Awaitable[Model]]:
    """Returns a dependency that reads a JSON body of at most `limit` bytes into a `model`."""

    async def read(request: Request) -> Model:
        data = await read_json(request, limit)
        if len(data) > _MANY_PARTS and await asyncio.to_thread(_count_parts, data) > _MANY_PARTS:
            await compute(request.app.state.shared.backend, math.inf, _check, data, model)
        if len(data) <= JSON_LIMIT:
            return parse_body(data, model)
        return await asyncio.to_thread(parse_body, data, model)

    return read


def _check(data: bytes, model: type[BaseModel]) -> None:
    parse_body(data, model)


def parse_body(data: bytes, model: type[Model]) -> Model:
    spend(BODY_BYTE * len(data))
    value = decode_body(data)
    if len(data) > JSON_LIMIT:
        refuse_many_unknown(value, model)
    try:
        return model.model_validate(value)
    except ValidationError as error:
        raise convert_pydantic_error(error, model) from None


async def read_json(request: Request, limit: int) -> bytes:
    """Returns a body of at most `limit` bytes that the client has declared as JSON."""
    kind = request.headers.get("content-type", "application/json").partition(";")[0].strip()
    if kind.lower() != "application/json":
        raise HttpProblem("unsupported-media-type", f"send application/json, not {kind[:100]}")
    return b"".join([piece async for piece in read_body(request, limit)])


def decode_body(data: bytes) -> Any:
    """Returns the value of a JSON text. Raises HttpProblem."""
    if len(data) > JSON_LIMIT and _count_parts(data) > PARTS_LIMIT:
        text = f"a body has at most {PARTS_LIMIT} values"
        raise HttpProblem("too-large", text)
    try:
        return decode_json(data)
    except (msgspec.DecodeError, RecursionError) as error:
        raise HttpProblem("malformed", f"the body is not valid JSON: {error}") from error


def _count_parts(data: bytes) -> int:
    """Estimates the number of values in a JSON text without decoding it."""
    containers = data.count(b"[") + data.count(b"{") - 2 * data.count(b"{{")
    return containers + data.count(b",")


def json_body_doc(model: type[BaseModel]) -> dict[str, Any]:
    """Describes a body of `model` for OpenAPI."""
    schema = {"$ref": f"#/components/schemas/{model.__name__}"}
    return {"requestBody": {"required": True, "content": {"application/json": {"schema": schema}}}}
