"""The router of the API, which derives what it can from the signature of a route.

Rule: a route that returns an `Answer` has that response model, and one that returns None has the
status 204. A parameter marked with `json_body()` is read, validated and documented, with its
problems. A route that sets headers returns a `Response`, and names its `response_model`.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Awaitable, Callable
from typing import Annotated, Any, NamedTuple, TypeVar, get_args

from fastapi import APIRouter, Depends, Request, Response
from pydantic import BaseModel

from grampus.api.compression import compress_response
from grampus.api.headers import header_of
from grampus.api.lazy_route import LazyRoute
from grampus.api.offloading.offload import offload_for
from grampus.api.problems import responses
from grampus.api.responses import respond
from grampus.api.schemas.base import Answer

Endpoint = TypeVar("Endpoint", bound=Callable[..., Any])
Build = Callable[[], Awaitable[Response | Answer | None]]
_BODY_PROBLEMS = responses("malformed", "request-timeout", "too-large", "unsupported-media-type")


class Body(NamedTuple):
    """Marks the parameter that is a route's body. See `requests.bodies.json_body`."""

    #: Return the dependency that reads a model, and its description for OpenAPI.
    #: With True, the dependency returns an `Unparsed`.
    reader_of: Callable[[Any, bool], Callable[..., object]]
    document_of: Callable[[Any], dict[str, Any]]


class Unparsed(NamedTuple):
    """The body of a heavy route. It is parsed where the route runs."""

    parse: Callable[[], object]


def may_be_heavy(endpoint: Endpoint) -> Endpoint:
    """Marks a route whose work grows with what it reads. If that is much, a work process runs it
    and encodes its response: see `offloading.offload`. It can't stream, or read its body itself."""
    vars(endpoint)["may_be_heavy"] = True
    return endpoint


class Router(APIRouter):
    def __init__(self, route_class: type[LazyRoute] = LazyRoute, **options: Any) -> None:
        super().__init__(route_class=route_class, **options)
        #: The models of the routes' bodies, which FastAPI does not know.
        self.bodies: list[type[BaseModel]] = []

    def add_api_route(self, path: str, endpoint: Callable[..., Any], **options: Any) -> None:
        signature = inspect.signature(endpoint, eval_str=True)
        options["responses"] = options.get("responses") or responses()
        is_heavy = hasattr(endpoint, "may_be_heavy")
        parameters = [
            self._with_body(each, options, is_heavy) for each in signature.parameters.values()
        ]
        returned = signature.return_annotation
        if returned is None:
            options.update(status_code=204, response_class=Response)
        elif issubclass(returned, Answer):
            options["response_model"] = returned
        status = options.get("status_code") or 200
        if is_heavy:
            takes_request = "request" in signature.parameters
            handler = _offloading(endpoint, status, takes_request)
            if not takes_request:
                kind = inspect.Parameter.KEYWORD_ONLY
                parameters.append(inspect.Parameter("request", kind, annotation=Request))
        else:
            handler = _responding(endpoint, status)
        vars(handler)["__signature__"] = inspect.Signature(parameters, return_annotation=Response)
        vars(handler)["body_model"] = options.pop("body_model", None)
        super().add_api_route(path, handler, **options)

    def _with_body(
        self, parameter: inspect.Parameter, route: dict[str, Any], is_heavy: bool
    ) -> inspect.Parameter:
        """Returns the parameter for FastAPI. If it is the body, documents it in `route`."""
        match get_args(parameter.annotation):
            case (model, Body(reader_of, document_of)):
                if route.get("include_in_schema", True):
                    self.bodies.append(model)
                route["openapi_extra"] = document_of(model) | (route["openapi_extra"] or {})
                route["responses"] = dict(sorted((_BODY_PROBLEMS | route["responses"]).items()))
                route["body_model"] = model
                reader = Depends(reader_of(model, is_heavy))
                return parameter.replace(annotation=Annotated[model, reader])
        return parameter


def _responding(endpoint: Callable[..., Any], status: int) -> Callable[..., Awaitable[Response]]:
    """Returns `endpoint` with its answer encoded. FastAPI would validate the answer again."""

    @functools.wraps(endpoint)
    async def handler(**given: Any) -> Response:
        return _encode(await endpoint(**given), status)

    return handler


def _offloading(
    endpoint: Callable[..., Any], status: int, takes_request: bool
) -> Callable[..., Awaitable[Response]]:
    @functools.wraps(endpoint)
    async def handler(**given: Any) -> Response:
        request = given["request"] if takes_request else given.pop("request")
        return await offload_response(request, functools.partial(_call, endpoint, given), status)

    return handler


async def _call(endpoint: Callable[..., Any], given: dict[str, Any]) -> Any:
    bodies = {name: each.parse() for name, each in given.items() if isinstance(each, Unparsed)}
    return await endpoint(**given | bodies)


async def offload_response(request: Request, build: Build, status: int = 200) -> Response:
    """Like `may_be_heavy`, for the last part of a route."""
    accepted = header_of(request.scope, b"accept-encoding")
    return await offload_for(request, functools.partial(_build, build, status, accepted))


async def _build(build: Build, status: int, accepted: str) -> Response:
    return await compress_response(_encode(await build(), status), accepted)


def _encode(answer: Response | Answer | None, status: int) -> Response:
    if isinstance(answer, Response):
        return answer
    return Response(status_code=status) if answer is None else respond(answer, status)
