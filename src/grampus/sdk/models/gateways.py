"""Finds the gateways of a model service, and the token to send to them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress
from typing import NamedTuple
from urllib.parse import urlsplit

from msgspec import Struct

from grampus.errors import Forbidden, GrampusError, NotFound, Refused, ServerUnreachable
from grampus.http_client.address import Address
from grampus.http_client.transport import Transport
from grampus.sdk.http.documents import Documents
from grampus.sdk.http.naming import segment
from grampus.sdk.services import Service

#: Timeout in seconds of the request to each server for the address of its gateway.
LOOKUP_TIMEOUT_S = 2.0
#: How the tokens of users and tasks begin. Gateways accept these, but not the node's token.
_OWN_TOKENS = ("grampus_", "attempt.", "task.")


class Gateways(NamedTuple):
    addresses: list[Address]
    #: True if a request may be sent again.
    repeat: bool


class _ServiceAddress(Struct):
    url: str
    repeat: bool


def find_gateways(api: Transport, service: str) -> Gateways:
    """Returns the gateways of all servers that answer. Raises GrampusError if none does, or if
    there is no such service."""
    if (api.address.token or "").startswith(_OWN_TOKENS):
        # A token that is limited to certain operations has to fetch the service's token.
        with suppress(Forbidden):
            return _with_own_token(api, service)
    return _with_service_token(api, service)


def _with_own_token(api: Transport, service: str) -> Gateways:
    def ask(transport: Transport) -> _ServiceAddress:
        return Documents(transport).get(f"/services/{segment(service)}/address", _ServiceAddress)

    try:
        repeat = ask(api).repeat
    except Forbidden:
        raise
    except Refused:
        repeat = False  # This server has no gateway, but another one may.
    return Gateways(_ask_servers(api, service, lambda one: ask(one).url, None), repeat)


def _with_service_token(api: Transport, name: str) -> Gateways:
    def find_url(transport: Transport) -> str:
        info = Service(Documents(transport), name).info()
        if not info.url or info.url_problem:
            raise Refused(info.url_problem)
        return info.url

    service = Service(Documents(api), name)
    try:
        definition = service.info().definition or {}
    except NotFound as error:
        advice = f"a model is served by a service: apply one with `model: {name}`"
        raise NotFound(f"{error}; {advice}") from error
    tasks = definition.get("tasks", ())
    repeat = any(task.get("endpoint", {}).get("repeat", False) for task in tasks)
    return Gateways(_ask_servers(api, name, find_url, service.token()), repeat)


def _ask_servers(
    api: Transport, service: str, find_url: Callable[[Transport], str], token: str | None
) -> list[Address]:
    """Without `token`, each gateway gets the token of its server's API."""
    found: list[Address] = []
    problem = ""
    for address, one in api.each_address(LOOKUP_TIMEOUT_S):
        with closing(one):
            try:
                parts = urlsplit(find_url(one))
            except GrampusError as error:
                problem = problem or str(error)
                continue
        found.append(
            Address(f"{parts.scheme}://{parts.netloc}", token or address.token, address.ca)
        )
    if not found:
        raise ServerUnreachable(f"no server serves the model {service}: {problem}")
    return found
