"""Checks that a route knows every parameter in the query of a request."""

from __future__ import annotations

from typing import Any, get_args, get_origin

from fastapi import Request
from fastapi.routing import APIRoute

from grampus.api.problems import MAX_INPUT_SHOWN, unknown_name
from grampus.domain.scalars.suggestions import few_suggestions
from grampus.errors import InvalidInput, Problem


def query_names(route: APIRoute) -> list[str]:
    known = [field.alias for field in _fields_of(route)]
    if not route.include_in_schema:
        known += [each["name"] for each in (route.openapi_extra or {}).get("parameters", ())]
    return known


def _fields_of(route: APIRoute) -> list[Any]:
    fields = sorted(route.dependant.query_params, key=lambda field: field.alias)
    for dependant in route.dependant.dependencies:
        fields += dependant.query_params
    return fields


def open_prefixes(openapi_extra: dict[str, Any] | None) -> tuple[str, ...]:
    """Returns the beginnings of those query parameters of a route whose names clients complete.

    The route documents such a parameter in `openapi_extra` with NAME at its end: `param.NAME`."""
    extra = (openapi_extra or {}).get("parameters", ())
    names = [each["name"] for each in extra if each["in"] == "query"]
    return tuple(name.removesuffix("NAME") for name in names if name.endswith(".NAME"))


async def check_query_parameters(request: Request) -> None:
    """Raises InvalidInput if a query parameter is unknown, or has several values and is no list.
    A filter would otherwise be ignored, and the answer would contain too much or too little."""
    if not request.query_params:
        return
    route = request.scope["route"]
    known, prefixes = query_names(route), open_prefixes(route.openapi_extra)
    unknown = [
        name for name in request.query_params if name not in known and not name.startswith(prefixes)
    ]
    if unknown:
        known += [f"{prefix}NAME" for prefix in prefixes]
        with few_suggestions():
            raise InvalidInput([_unknown(route, name, known) for name in unknown])
    repeated = {
        field.alias: ", ".join(map(repr, values))[:MAX_INPUT_SHOWN]
        for field in _fields_of(route)
        if len(set(values := request.query_params.getlist(field.alias))) > 1
        and not _is_list(field.field_info.annotation)
    }
    if repeated:
        text = "is given several times, but takes a single value"
        raise InvalidInput(
            [Problem(text, field=f"query.{name}", found=found) for name, found in repeated.items()]
        )


def _unknown(route: APIRoute, name: str, known: list[str]) -> Problem:
    problem = unknown_name(name, known, "query parameter", f"query.{name[:100]}")
    model = getattr(route.endpoint, "body_model", None)
    if model and name in (field.alias or own for own, field in model.model_fields.items()):
        text = f"there is no query parameter `{name}`: send it as a field of the JSON body"
        return Problem(text, field=problem.field)
    return problem


def _is_list(annotation: object) -> bool:
    return get_origin(annotation) is list or any(map(_is_list, get_args(annotation)))
