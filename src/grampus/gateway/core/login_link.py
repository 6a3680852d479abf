"""Reads the link to a service, `/login?code=…&next=…`. This module does no I/O."""

from __future__ import annotations

from typing import NamedTuple
from urllib.parse import parse_qs

from grampus.auth.login import service_of_code
from grampus.domain.service import service_path
from grampus.gateway.core.request_target import find_place


class Link(NamedTuple):
    code: str
    #: The service that the link opens if its code is valid; "" if it names none.
    service: str
    #: Path to show after the login. It belongs to that service.
    page: str
    #: ID of the login with which the link was made; "" for the node's token.
    source: str = ""


def read_link(target: bytes) -> Link:
    """Returns the link in the target of a request. Anybody can change `next`, so the code decides
    which service it is for. A code that names none is invalid, and `next` then serves the error."""
    query = parse_qs(target.partition(b"?")[2].decode("latin-1"))
    code, page = query.get("code", [""])[0], query.get("next", [""])[0]
    named, _, source = service_of_code(code).partition(":")
    for path in (page, f"{service_path(named)}/"):
        place = find_place(path.encode()) if path.isascii() and path.isprintable() else None
        if place is not None and named in ("", place.service):
            return Link(code, place.service, path, source)
    return Link(code, "", "/")
